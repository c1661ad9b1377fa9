// The recipe of docs/use/applications.md. TestTheRepairIsTheManuals compares the two.
import * as Y from "yjs";

// Repairs a provider until the signal aborts or the document is deleted, and then destroys it.
export async function keepRepaired(provider, url, headers, signal, everyMs = 2000) {
  const { doc, awareness } = provider;
  let identity, origin, state = awareness?.getLocalState(), unsent = false;
  provider.on("error", () => (unsent = true));
  doc.on("update", (_, from) => (unsent ||= from !== "server" && !provider.connected));
  awareness?.on("update", () => (state = awareness.getLocalState() ?? state));
  for (; !signal.aborted; await new Promise((resolve) => setTimeout(resolve, everyMs))) {
    const head = await fetch(url, { method: "HEAD", headers }).catch(() => undefined);
    if (head?.ok) {
      if ((identity ??= head.headers.get("Stream-Identity")) !== head.headers.get("Stream-Identity")) break;
      const now = head.headers.get("Stream-Created-At") + head.headers.get("Stream-Next-Offset").slice(16);
      if ((origin ??= now) !== now) { // a copy or a restore, where its offset is invalid
        [origin, unsent] = [now, true];
        await provider.disconnect();
      }
    } else if (identity) {
      if (head?.status === 404 || head?.status === 410) break;
      continue;
    }
    await provider.connect(); // does nothing unless it is disconnected
    if (!provider.connected || !head?.ok) continue;
    if (state && !awareness.getLocalState()) awareness.setLocalState(state);
    if (unsent) doc.emit("update", [Y.encodeStateAsUpdate(doc), null, doc]); // sends the whole document
    unsent = false;
  }
  provider.destroy();
}
