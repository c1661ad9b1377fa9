import { escapeControls } from "./controls.js";
import { Log } from "./log.js";
import { tell } from "./facts.js";
import * as json from "./json.js";

const pageMessages = 500; // that are read at a time, if they have numbers
const pageBytes = 1 << 18; // the same otherwise
const retry = 1000; // ms

// The messages of a stream: those that are there, and then each as it comes.
customElements.define("stream-messages", class extends HTMLElement {
  connectedCallback() {
    this.log = new Log(this.querySelector(".log"), this.dataset.kind);
    this.status = this.querySelector("[role=status]");
    this.pause = this.querySelector(".pause");
    this.pause.addEventListener("click", () => this.toggle());
    this.read(this.dataset.first);
  }

  disconnectedCallback() {
    this.stop();
  }

  // stop ends what is under way: a read, the live connection, or the pause before another try.
  stop() {
    clearTimeout(this.timer);
    this.reading?.abort();
    this.source?.close();
  }

  // read shows a page of what is there. At the end it goes on live.
  async read(from = this.next()) {
    this.stop();
    this.say("Loading…");
    const { signal } = (this.reading = new AbortController());
    const most = from.startsWith("offset") ? `max_bytes=${pageBytes}` : `max_records=${pageMessages}`;
    try {
      const response = await fetch(`${this.dataset.url}?${from}&${most}`, { signal, cache: "no-store" }); // or the messages would stay on disk after signing out
      const head = (name) => response.headers.get(`Stream-${name}`);
      if (response.status === 410 && retained(head) !== from && retained(head)) return this.read(retained(head));
      if (response.status === 429 || response.status >= 500) throw response; // it may answer soon
      if (!response.ok) return this.refused(await response.json());
      if (this.offset && !(await this.continues(head("Next-Offset"), signal))) return location.reload();
      const texts = await decode(this.dataset.kind, response);
      const atEnd = head("Up-To-Date") === "true";
      if (from.startsWith("tail") && !atEnd) return this.read(`tail_records=${texts.length}`); // no more fit into a response
      this.log.add(texts, { number: head("Record-Start"), stay: "stay" in this.dataset });
      this.offset = head("Next-Offset");
      this.number = head("Record-Next");
      if (head("Closed") === "true") return this.end();
      if (atEnd) return this.follow();
      this.log.offerMore(() => this.read());
      this.say("There is more");
    } catch {
      if (signal.aborted) return;
      this.say("The server does not answer");
      this.timer = setTimeout(() => this.read(from), retry);
    }
  }

  // continues tells whether an offset follows the messages that the page shows. It may be of a later stream of the same name,
  // because a read by number, or at position 0, fits any stream.
  async continues(offset, signal) {
    if (sameIncarnation(this.offset, offset)) return true;
    if (!this.log.hasMessages) return false;
    const response = await fetch(`${this.dataset.url}?offset=${this.offset}&max_bytes=1`, { signal, cache: "no-store" });
    if (response.status === 429 || response.status >= 500) throw response;
    return response.ok;
  }

  // next returns the query for what follows.
  next() {
    return this.number ? `record=${this.number}` : `offset=${this.offset}`;
  }

  follow() {
    this.source = new EventSource(`${this.dataset.url}?offset=${this.offset}&live=sse`);
    let failures = 0;
    this.source.addEventListener("open", () => {
      failures = 0;
      this.say("Live");
    });
    this.source.addEventListener("data", (event) => {
      const texts = decodeEvent(this.dataset.kind, event.data);
      this.log.add(texts, { time: new Date(), number: this.number });
      this.offset = event.lastEventId;
      if (this.number) this.number = Number(this.number) + texts.length;
      tell(this.offset, this.number ? texts.length : 0);
    });
    this.source.addEventListener("control", (event) => {
      const control = JSON.parse(event.data);
      this.offset = control.streamNextOffset;
      if (control.streamClosed) this.end();
    });
    this.source.addEventListener("error", () => this.lost(++failures));
  }

  // lost tries again when the browser has given up. It reads, to find out why. The first failure in a row may be the regular
  // end of a response.
  lost(failures) {
    if (failures > 1) this.say("The server does not answer");
    if (this.source.readyState !== EventSource.CLOSED) return;
    this.say("Reconnecting…");
    this.timer = setTimeout(() => this.read(), retry);
  }

  end() {
    this.stop();
    this.pause.hidden = true;
    document.getElementById("state").textContent = "closed";
    document.querySelector("append-box")?.remove();
    this.log.empty("This stream was closed without a message.");
    this.say("Closed: no more messages will come");
  }

  refused(problem) {
    if (problem.code === "offset-gone") return location.reload();
    this.pause.hidden = true;
    this.say(problem.detail ?? "The server refuses to read this stream");
  }

  toggle() {
    const paused = this.pause.getAttribute("aria-pressed") !== "true";
    this.pause.setAttribute("aria-pressed", paused);
    this.stop();
    if (paused) this.say("Paused");
    else this.read();
  }

  say(text) {
    const shown = escapeControls(text);
    if (this.status.textContent !== shown) this.status.textContent = shown;
    if (text === "Live") this.log.empty("No messages yet. The next one appears here.");
  }
});

// incarnation differs between streams of the same name. It also changes within a stream: at a fork point, and after a possible loss.
const incarnation = (offset) => offset.split("_")[1];

// legacy says that an offset may be one of a migrated stream, which has its position in the place of the incarnation.
const legacy = (offset) => offset.startsWith("0000000000000000_") && Number(incarnation(offset)) < 10 * 2 ** 48;

const sameIncarnation = (a, b) => incarnation(a) === incarnation(b) || (legacy(a) && legacy(b));

// retained returns the query for the first message that a stream retains, if a refusal tells.
function retained(head) {
  if (head("Record-First")) return `record=${head("Record-First")}`;
  return head("Next-Offset") && `offset=${head("Next-Offset")}`;
}

// decode returns the messages of a response as texts.
async function decode(kind, response) {
  if (kind === "json") return json.messages(asArray(await response.text(), response.headers.get("Content-Type")));
  if (kind === "text") return [(await response.text()).replace(/^\ufffd+/, "")]; // a read may begin within a character
  return [bytes(new Uint8Array(await response.arrayBuffer()))];
}

// asArray turns lines, which are the answer to a read by number, into the usual array.
const asArray = (text, type) => (type.includes("ndjson") ? `[${text.trimEnd().replaceAll("\n", ",")}]` : text);

function decodeEvent(kind, data) {
  if (kind === "json") return json.messages(data);
  if (kind === "text") return [data];
  return [bytes(Uint8Array.from(atob(data), (c) => c.charCodeAt(0)))];
}

// bytes shows text as text, and anything else as hexadecimal digits.
function bytes(data) {
  try {
    const text = new TextDecoder("utf-8", { fatal: true }).decode(data);
    if (!noText.test(text)) return text;
  } catch {
    // It is no UTF-8.
  }
  return [...data].map((b) => b.toString(16).padStart(2, "0")).join(" ");
}

// noText finds control characters that neither text nor the output of a terminal has.
const noText = /[\0-\x06\x0b\x0e-\x1a\x1c-\x1f]/;
