// Puts the provider's status into words.
import { UrsulaError } from "@ursula/sdk";

/** @param {unknown} error */
export function reason(error) {
  if (error instanceof UrsulaError) return error.code ? error.detail || error.code : `status ${error.status}`;
  return error instanceof Error ? error.message : String(error);
}

/**
 * Returns the status line. The first rule that applies wins, so the worst news comes first.
 * @param {import("@ursula/sdk").Status} status
 * @param {boolean} hasText whether the text has come from the server or from this device
 * @returns {[tone: "good" | "busy" | "warning" | "bad", text: string]}
 */
export function describe({ connection, synced, pending, unsaved, closed, gone, readError, writeError, storageError }, hasText) {
  const blocked = gone || closed || writeError || readError || connection !== "online";
  if (unsaved > 0 && storageError && blocked) return ["bad", "Not saved anywhere. Keep this tab open, or download the text."];
  if (gone) return ["bad", gone === "replaced" ? "Replaced on the server" : "Not on the server"];
  if (closed) return pending > 0 ? ["bad", "Read-only. Your last edits came too late."] : ["warning", "Read-only. This document is closed."];
  if (writeError) return ["bad", `Not saved to the server: ${reason(writeError)}`];
  if (readError) return ["bad", `${pending > 0 ? "Not saved to the server" : "Not up to date"}: ${reason(readError)}`];
  if (connection === "connecting") return ["busy", "Connecting…"];
  if (connection === "offline") {
    if (!hasText) return ["warning", "Offline. This document is not on this device."];
    if (storageError) return ["bad", "Offline. This device cannot keep edits."];
    if (unsaved > 0) return ["busy", "Offline. Saving on this device…"];
    return ["warning", pending > 0 ? "Offline. Your edits are kept on this device." : "Offline. Showing the copy on this device."];
  }
  if (!synced) return ["busy", pending > 0 ? "Saving…" : "Loading…"];
  return storageError ? ["warning", "Saved, but not available offline"] : ["good", "Saved"];
}

/**
 * Returns the banner of a document whose text can no longer reach the server, if it is one.
 * @param {import("@ursula/sdk").Status} status
 */
export function warning({ gone, closed, pending }) {
  if (gone === "replaced") return "Another document has replaced this one.";
  if (gone) return "This document has been deleted, or you no longer have access.";
  return closed && pending > 0 ? "This document was closed before your last edits arrived." : "";
}
