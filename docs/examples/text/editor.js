// A Markdown editor for a Yjs text. It knows nothing of Ursula.
import { defaultKeymap } from "@codemirror/commands";
import { markdown, markdownLanguage } from "@codemirror/lang-markdown";
import { HighlightStyle, syntaxHighlighting } from "@codemirror/language";
import { Compartment, EditorState } from "@codemirror/state";
import { EditorView, keymap, placeholder } from "@codemirror/view";
import { tags } from "@lezer/highlight";
import { yCollab, yUndoManagerKeymap } from "y-codemirror.next";

const highlights = HighlightStyle.define([
  { tag: tags.heading1, fontSize: "1.7em", fontWeight: "700" },
  { tag: tags.heading2, fontSize: "1.3em", fontWeight: "650" },
  { tag: [tags.heading, tags.strong], fontWeight: "650" },
  { tag: tags.emphasis, fontStyle: "italic" },
  { tag: tags.strikethrough, textDecoration: "line-through" },
  { tag: tags.link, color: "var(--accent)" },
  { tag: tags.monospace, fontFamily: "ui-monospace, monospace", fontSize: "0.9em", color: "var(--accent)" },
  { tag: [tags.quote, tags.url, tags.processingInstruction, tags.contentSeparator], color: "var(--muted)" },
]);

// The parser reads a whole paragraph again for each key, which takes seconds in a pasted log. So long texts are shown plain.
const language = new Compartment();
const markup = markdown({ base: markdownLanguage, completeHTMLTags: false });
const plain = /** @type {const} */ ([]);
/** @param {{ length: number }} text */
const languageOf = ({ length }) => (length > 200_000 ? plain : markup);

/**
 * Moves the labels of others' cursors to the left as far as the editor's edge would clip them.
 * @param {EditorView} view
 */
function fitLabels(view) {
  const edge = view.scrollDOM.getBoundingClientRect().left + view.scrollDOM.clientWidth - 4;
  for (const label of /** @type {NodeListOf<HTMLElement>} */ (view.contentDOM.querySelectorAll(".cm-ySelectionInfo"))) {
    const { left } = /** @type {Element} */ (label.parentElement).getBoundingClientRect();
    label.style.translate = `${Math.min(0, edge - left - label.offsetWidth)}px`;
  }
}

const extensions = [
  EditorView.updateListener.of(({ view }) => view.requestMeasure({ key: fitLabels, read() {}, write: () => fitLabels(view) })),
  // Yjs undoes in the document, past CodeMirror's check for read-only.
  keymap.of(yUndoManagerKeymap.map((binding) => ({ ...binding, run: (view) => view.state.readOnly }))),
  EditorView.domEventHandlers({ beforeinput: (_, view) => view.state.readOnly }),
  keymap.of([...yUndoManagerKeymap, ...defaultKeymap]), // Tab is not bound, so it moves the focus
  EditorState.transactionExtender.of(({ startState, newDoc }) =>
    languageOf(newDoc) === language.get(startState) ? null : { effects: language.reconfigure(languageOf(newDoc)) }),
  syntaxHighlighting(highlights),
  EditorView.lineWrapping,
  EditorView.contentAttributes.of({ "aria-label": "Text", tabindex: "0", spellcheck: "true", autocapitalize: "sentences" }),
  // By default CodeMirror counts "\r\n" as one character. Yjs counts two, so edits after one would land in the wrong place.
  EditorState.lineSeparator.of("\n"),
  EditorView.clipboardInputFilter.of((text) => text.replace(/\r\n?/g, "\n")),
];

export class Editor {
  #view;
  #mode = new Compartment();
  /** @type {import("yjs").Text | undefined} */
  #text;

  /** @param {Element} parent */
  constructor(parent) {
    this.#view = new EditorView({ parent });
  }

  /**
   * Shows a text. If it is shown already, the selection stays.
   * @param {{ text: import("yjs").Text, undoManager: import("yjs").UndoManager, awareness: import("y-protocols/awareness").Awareness, editable: boolean }} [shown]
   */
  show(shown) {
    const mode = shown?.editable ? placeholder("Start writing…") : EditorState.readOnly.of(true);
    if (shown?.text !== this.#text) {
      this.#text = shown?.text;
      const binding = shown ? yCollab(shown.text, shown.awareness, { undoManager: shown.undoManager }) : [];
      const doc = shown?.text.toString() ?? "";
      this.#view.setState(EditorState.create({ doc, extensions: [extensions, binding, language.of(languageOf(doc)), this.#mode.of(mode)] }));
    } else if (this.#view.state.readOnly === Boolean(shown?.editable)) {
      this.#view.dispatch({ effects: this.#mode.reconfigure(mode) });
    }
  }

  focus() {
    this.#view.focus();
  }
}
