import * as decoding from "lib0/decoding";
import * as Y from "yjs";

// Publishes a snapshot of a document, and deletes the updates before it.
export async function compact(baseUrl, docId, headers = {}) {
  const request = async (path, options) => {
    const response = await fetch(`${baseUrl}/${path}`, { headers, ...options });
    if (!response.ok) throw new Error(`${path}: ${response.status} ${await response.text()}`);
    return response;
  };
  const doc = new Y.Doc();
  let offset = "-1", response;
  do {
    response = await request(`docs/${docId}?offset=${offset}`);
    const updates = decoding.createDecoder(new Uint8Array(await response.arrayBuffer()));
    while (decoding.hasContent(updates)) Y.applyUpdate(doc, decoding.readVarUint8Array(updates));
    offset = response.headers.get("Stream-Next-Offset");
  } while (!response.headers.has("Stream-Up-To-Date"));
  await request(`__ds/snapshot/docs/${docId}?offset=${offset}`, { method: "PUT", body: Y.encodeStateAsUpdate(doc) });
  await request(`__ds/retention/docs/${docId}?offset=${offset}`, { method: "PUT" });
}
