// A text field that shows a Yjs document.
import { indexedDbStorage } from "@ursula/sdk";
import { connectYjs } from "@ursula/sdk/yjs";
import { simpleDiffString } from "lib0/diff";
import * as Y from "yjs";

const url = new URLSearchParams(location.search).get("text");
const doc = new Y.Doc(), text = doc.getText();
const field = document.getElementById("text"), state = document.getElementById("state");

field.addEventListener("input", () => {
  const { index, remove, insert } = simpleDiffString(text.toString(), field.value);
  doc.transact(() => {
    text.delete(index, remove);
    text.insert(index, insert);
  }, field);
});

text.observe(({ delta, transaction }) => {
  if (transaction.origin === field) return;
  let at = 0;
  for (const { retain = 0, insert = "", delete: removed = 0 } of delta) {
    at += retain;
    field.setRangeText(insert, at, at + removed, "preserve"); // the cursor stays where it is in the text
    at += insert.length;
  }
});

connectYjs(doc, url, {
  storage: indexedDbStorage(url), // what was written here while offline outlives the page
  snapshotEvery: 100,
  onStatus({ loaded, pending }) {
    state.textContent = loaded && pending === 0 ? "Everybody has what you wrote." : "Write on. The others get it when the server can be reached.";
  },
});
