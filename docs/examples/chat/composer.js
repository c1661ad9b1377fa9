// The form in which the user writes a question and attaches files.
import { byId, setText } from "./dom.js";

/** A POST may have 32 MiB, and base64 adds a third to each file. */
const maxMegabytes = 20;

const form = /** @type {HTMLFormElement} */ (byId("composer"));
const draft = /** @type {HTMLTextAreaElement} */ (byId("draft"));
const picker = /** @type {HTMLInputElement} */ (byId("picker"));
const send = /** @type {HTMLButtonElement} */ (byId("send"));

/** @type {File[]} */
let attached = [];

/** Sets the draft's files, and shows a button that removes each. @param {File[]} files */
function setAttached(files) {
  attached = files;
  byId("attached").replaceChildren(...files.map(removeButton));
  setText(byId("draft-error"), "");
}

/** @param {File} file */
function removeButton(file) {
  const button = document.createElement("button");
  button.type = "button";
  button.textContent = file.name;
  button.ariaLabel = `Remove ${file.name}`;
  button.addEventListener("click", () => {
    setAttached(attached.filter((other) => other !== file));
    draft.focus();
  });
  return button;
}

/** Adds files to the draft, unless they are too large. @param {FileList} added */
function attach(added) {
  const files = [...attached, ...added];
  const bytes = files.reduce((sum, { size }) => sum + size, 0);
  if (bytes <= maxMegabytes * 1e6) setAttached(files);
  else setText(byId("draft-error"), `The files of a message may have ${maxMegabytes} MB in total.`);
}

/** Returns the files as the AI SDK takes them. A browser gives an unknown extension no type. @param {File[]} files */
function toFileList(files) {
  const list = new DataTransfer();
  for (const file of files) list.items.add(new File([file], file.name, { type: file.type || "application/octet-stream" }));
  return list.files;
}

/**
 * Calls `ask` with each question. If it returns false, the user gets the text and the files back.
 * @param {(text: string, files: FileList) => Promise<boolean>} ask
 */
export function onSubmit(ask) {
  byId("attach").addEventListener("click", () => picker.click());
  picker.addEventListener("change", () => {
    if (picker.files) attach(picker.files);
    picker.value = ""; // so that the same file can be picked again
    draft.focus();
  });
  draft.addEventListener("keydown", (event) => {
    if (event.key !== "Enter" || event.shiftKey || event.isComposing) return;
    event.preventDefault();
    form.requestSubmit();
  });
  form.addEventListener("submit", async (event) => {
    event.preventDefault();
    const [text, files] = [draft.value.trim(), attached];
    if (send.disabled || (!text && files.length === 0)) return;
    draft.value = "";
    setAttached([]);
    byId("scroller").scrollTop = byId("scroller").scrollHeight;
    if (await ask(text, toFileList(files))) return;
    draft.value = `${text}\n${draft.value}`.trim();
    setAttached([...files, ...attached]);
  });
}
