import { escapeControls } from "./controls.js";
import { colour } from "./json.js";

const most = 1000; // messages on the page; older ones make room
const longest = 20000; // characters of a message that are shown at once

// A list of messages that stays at its end unless the person has scrolled up.
export class Log {
  constructor(list, kind) {
    this.list = list;
    this.kind = kind;
    this.hasMessages = false;
    this.jump = this.button("New messages ↓", () => this.toEnd());
    this.jump.className = "jump";
    this.jump.hidden = true;
    list.after(this.jump);
    list.addEventListener("scroll", () => (this.jump.hidden ||= this.atEnd()));
  }

  // add shows messages: with the number of the first if they have numbers, and the time if they came live.
  // Unless stay is set, a list that is at its end stays there.
  add(texts, { number, time, stay }) {
    if (texts.join("") === "") return;
    this.hasMessages = true;
    const follows = !stay && this.atEnd();
    this.list.querySelector(".empty, .more")?.remove();
    this.list.append(...texts.map((text, i) => this.row(text, time, number && Number(number) + i)).slice(-most));
    while (this.list.children.length > most) this.list.firstElementChild.remove();
    if (follows) this.toEnd();
    else if (time) this.jump.hidden = this.atEnd();
  }

  row(text, time, number) {
    const row = document.createElement("div");
    if (this.kind === "json" && number !== null) row.append(element("span", "number", number));
    const content = document.createElement("pre");
    this.fill(content, text.slice(0, longest));
    row.append(content);
    if (text.length > longest) content.append("\n", this.rest(content, text));
    if (time) {
      row.className = "new";
      row.append(element("time", "", time.toLocaleTimeString()));
    }
    return row;
  }

  fill(content, text) {
    const shown = escapeControls(text);
    content.replaceChildren(...(this.kind === "json" ? colour(shown) : [shown]));
  }

  rest(content, text) {
    return this.button(`Show all ${text.length.toLocaleString()} characters`, () => content.replaceChildren(escapeControls(text)));
  }

  offerMore(load) {
    const row = document.createElement("div");
    row.className = "more";
    row.append(this.button("Load more", () => { row.remove(); load(); }));
    this.list.append(row);
  }

  // empty says why there are no messages, if there are none.
  empty(text) {
    if (this.list.querySelector("div:not(.empty)")) return;
    const row = document.createElement("div");
    row.className = "empty";
    row.textContent = text;
    this.list.replaceChildren(row);
  }

  // button makes a button that goes away when it is pressed. The keyboard goes on in the list.
  button(text, act) {
    const made = element("button", "", text);
    made.type = "button";
    made.addEventListener("click", () => {
      act();
      this.list.focus({ preventScroll: true });
    });
    return made;
  }

  atEnd() {
    return this.list.scrollHeight - this.list.scrollTop - this.list.clientHeight < 40;
  }

  toEnd() {
    this.list.scrollTop = this.list.scrollHeight;
    this.jump.hidden = true;
  }
}

function element(name, className, text) {
  const made = document.createElement(name);
  made.className = className;
  made.textContent = text;
  return made;
}
