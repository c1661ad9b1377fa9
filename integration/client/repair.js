// Copy this file to repair the official YjsProvider, as docs/use/yjs-provider.md describes.
import * as decoding from "lib0/decoding";
import * as Y from "yjs";

// Repairs a provider until the signal aborts or the document is deleted, and then destroys it.
export async function keepRepaired(provider, url, headers, signal, everyMs = 2000) {
  const { doc, awareness } = provider;
  let identity, origin, state = awareness?.getLocalState(), unsent = false;
  provider.on("error", () => (unsent = true));
  doc.on("update", (_, from) => (unsent ||= from !== "server" && !provider.connected));
  awareness?.on("update", () => (state = awareness.getLocalState() ?? state));
  for (; !signal.aborted; await new Promise((resolve) => setTimeout(resolve, identity ? everyMs : 100))) {
    const existed = identity || provider.connected;
    const head = await fetch(url, { method: "HEAD", headers }).catch(() => undefined);
    if (head?.ok) {
      if ((identity ??= head.headers.get("Stream-Identity")) !== head.headers.get("Stream-Identity")) break;
      const now = head.headers.get("Stream-Created-At") + head.headers.get("Stream-Next-Offset").slice(16);
      if ((origin ??= now) !== now) { // a copy or a restore, where its offset is invalid
        [origin, unsent] = [now, true];
        await provider.disconnect();
      }
    } else if (existed) {
      if (head?.status === 404 || head?.status === 410) break;
      continue;
    }
    await provider.connect(); // does nothing unless it is disconnected
    if (!provider.connected || !head?.ok) continue;
    if (state && !awareness.getLocalState()) awareness.setLocalState(state);
    const stored = unsent && (await storedVersion(url, headers).catch(() => undefined));
    if (!stored) continue;
    unsent = false;
    doc.emit("update", [Y.encodeStateAsUpdate(doc, stored), null, doc]); // sends what the server lacks
  }
  provider.destroy();
}

async function storedVersion(url, headers) {
  const response = await fetch(`${url}?offset=-1`, { headers });
  if (!response.ok) throw new Error(`status ${response.status}`);
  const [doc, frames] = [new Y.Doc(), decoding.createDecoder(new Uint8Array(await response.arrayBuffer()))];
  while (decoding.hasContent(frames)) Y.applyUpdate(doc, decoding.readVarUint8Array(frames));
  return Y.encodeStateVector(doc);
}
