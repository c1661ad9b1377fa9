// Connects the address and the page's controls to the library.
import { Library } from "./library.js";
import { enter } from "./people.js";
import { reason } from "./status.js";
import { ask, draw, editor, element, linkTo, notify, titleField } from "./view.js";

/** @type {import("./copy.js").Copy | undefined} */
let shown;
let leave = () => {};
const library = new Library(import.meta.env.SERVER, () => {
  if (shown && library.copies.get(shown.name) !== shown) show(shown.status.gone === "replaced" ? shown.name : ""); // it was erased
  else draw(library, shown);
});

/** @param {string} name of a document, or empty for none */
function show(name) {
  titleField.blur(); // completes a renaming while its document is still shown
  notify("");
  const before = shown;
  try {
    shown = name ? library.open(name) : undefined;
  } catch (error) {
    shown = undefined;
    notify(`Could not open the document: ${reason(error)}`);
  }
  if (shown !== before) {
    leave();
    leave = shown ? enter(shown.awareness, element("people")) : () => {};
  }
  if (name !== addressed()) history.pushState(null, "", name ? linkTo(name) : location.pathname);
  element("sidebar").hidePopover();
  draw(library, shown);
}

const addressed = () => new URLSearchParams(location.hash.slice(1)).get("doc") ?? "";
addEventListener("hashchange", () => show(addressed()));
show(addressed());

/**
 * Runs a command when a control is used, one at a time, and reports its failure.
 * @param {string} id
 * @param {string} what
 * @param {() => unknown} run
 */
function command(id, what, run) {
  const control = element(id);
  control.addEventListener(control === titleField ? "change" : "click", async () => {
    if (control.ariaBusy && control !== titleField) return;
    control.ariaBusy = "true";
    notify("");
    try {
      await run();
    } catch (error) {
      notify(`Could not ${what}: ${error instanceof TypeError ? "the server cannot be reached" : reason(error)}`);
    }
    control.ariaBusy = null;
    draw(library, shown);
  });
}

command("new", "create a document", async () => {
  show((await library.create("Untitled")).name);
  titleField.select();
});

command("title", "rename the document", () => shown && library.rename(shown.name, titleField.value.trim()));
titleField.addEventListener("keydown", ({ key, isComposing }) => {
  if (key === "Escape" && shown) titleField.value = library.title(shown.name);
  if (key === "Enter" && !isComposing) setTimeout(() => editor.focus()); // after the key, which is not for the text
});

command("delete", "delete the document", async () => {
  const name = shown?.name;
  if (name && (await ask(`Delete “${library.title(name)}”?`, "It is deleted for everybody. Devices that have a copy can still keep its text.", "Delete"))) {
    await library.delete(name);
  }
});

for (const id of ["download", "rescue"]) {
  command(id, "download the text", () => {
    if (!shown) return;
    const href = URL.createObjectURL(new Blob([shown.text.toString()], { type: "text/markdown" }));
    Object.assign(document.createElement("a"), { href, download: `${library.title(shown.name)}.md` }).click();
    setTimeout(() => URL.revokeObjectURL(href), 60_000);
  });
}

command("keep", "save a new document", async () => {
  if (!shown) return;
  const old = shown;
  const copy = await library.create(library.title(old.name));
  copy.text.insert(0, old.text.toString());
  show(copy.name);
  editor.focus();
  await copy.provider.flush(); // the old copy stays until the server has the text
  await library.discard(old.name);
});

command("discard", "discard the copy", async () => {
  const name = shown?.name;
  if (name && (await ask("Discard this copy?", "Its text is erased from this device, and may exist nowhere else.", "Discard"))) await library.discard(name);
});

command("erase", "erase the copies", async () => {
  const only = [...library.copies.values()].filter(({ status, hasText }) => hasText && (status.pending > 0 || status.gone));
  const loss = `The server lacks text of ${only.map(({ name }) => `“${library.title(name)}”`).join(", ")}. That text will be lost.`;
  if (await ask("Erase the copies on this device?", only.length > 0 ? loss : "The documents stay on the server.", "Erase")) {
    show("");
    await Promise.all([...library.copies.keys()].map((name) => library.discard(name, { everything: true })));
  }
});

element("documents").addEventListener("click", () => element("sidebar").hidePopover()); // also for the document that is shown
element("dismiss").addEventListener("click", () => notify(""));

addEventListener("beforeunload", (event) => {
  if ([...library.copies.values()].some(({ status }) => status.unsaved > 0)) event.preventDefault();
});
