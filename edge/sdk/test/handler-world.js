// A bucket of chats whose calls take turns request by request, and a model of what it must contain.
import assert from "node:assert/strict";
import { isDeepStrictEqual } from "node:util";
import { chatStore } from "@ursula/sdk/ai";
import { all, asUser, textsOf } from "./handler-site.js";
import { backendOptions, freshBucket, questionWith, readEverything, senderTo } from "./handler-bucket.js";
import { server, token } from "./setup.js";

/** The kinds of calls that can store a user's bytes. */
const writingKinds = ["ask", "update", "reindex"];

/** What a crashed backend gets in place of a response. The SDK does not retry this status. */
const refusal = () => new Response(null, { status: 403 });

/** One call in a backend of its own. Each request waits for its turn. After `crashAfter` requests, none reaches Ursula. */
class Call {
  /** The methods of the requests that have reached Ursula. */
  methods = [];
  crashed = false;
  ended = false;
  #waiting = [];
  #wake = () => {};

  constructor(fields) {
    Object.assign(this, { crashAfter: Infinity }, fields);
  }

  get requests() {
    return this.methods.length;
  }

  get succeeded() {
    return this.ended && this.error === undefined;
  }

  fetch = (url, init) => new Promise((resolve) => {
    if (this.ended) return resolve(refusal());
    this.#waiting.push({ url: String(url), init, resolve });
    this.#wake();
  });

  async start() {
    try {
      this.result = await this.perform(this.fetch);
    } catch (error) {
      this.error = error;
    }
    this.ended = true;
    for (const { resolve } of this.#waiting.splice(0)) resolve(refusal()); // those that were sent beside a failed request
    this.#wake();
  }

  /** Returns once the call has a request to send, or has ended. */
  async paused() {
    while (!this.ended && this.#waiting.length === 0) await new Promise((resolve) => (this.#wake = resolve));
  }

  async sendNext(send) {
    const { url, init, resolve } = this.#waiting.shift();
    if (this.requests >= this.crashAfter) {
      this.crashed = true;
      resolve(refusal());
    } else {
      this.methods.push(init.method ?? "GET");
      resolve(await send(url, init));
    }
    await this.paused();
  }

  toString() {
    const outcome = this.crashed ? "crash" : (this.error?.status ?? this.error ?? "ok");
    return `${this.kind} ${this.chat?.tag ?? this.user ?? ""} ${this.requests} requests: ${outcome}`;
  }
}

/** What the model knows of a chat. */
class Chat {
  constructor(user, id) {
    // All of the chat's content begins with the tag. It has 9 bytes, so its Base64 also begins that of a file.
    Object.assign(this, { user, id, tag: `#${user}/${id}#:`, log: `chats/${user}/${id}/log` });
    this.reset();
  }

  reset() {
    this.questions = [];
    /** What `update` may have stored last. */
    this.labels = [undefined];
    /** "open", "deleted", or "doubtful" after a deletion or an erasure that has failed. */
    this.state = "open";
    /** Whether the chat was stored only by backends without the option `list`. */
    this.awaitsReindex = false;
  }

  store(question) {
    const replaced = this.questions.findIndex(({ id }) => id === question.id);
    this.questions = [...(replaced < 0 ? this.questions : this.questions.slice(0, replaced)), question];
  }
}

export class World {
  chats = [new Chat("ann", "c0"), new Chat("ann", "c1"), new Chat("bob", "c0")];
  #count = 0;
  #trace = [];
  #calls = [];
  #written = new Set();

  static async create() {
    return Object.assign(new World(), { bucket: await freshBucket() });
  }

  #store(send = fetch) {
    return chatStore({ server, token, bucket: this.bucket.name, fetch: send });
  }

  /** Returns a call that posts a question. With `replaces`, the number of a question, it is an edit. */
  ask(chat, { replaces, file = false, list = true } = {}) {
    const n = this.#count++;
    const question = questionWith(chat.questions[replaces]?.id ?? `q${n}`, `${chat.tag}text${n}`, file && `${chat.tag}file${n}`);
    const messages = [...chat.questions.slice(0, replaces), question];
    const perform = async (fetch) => {
      const backend = senderTo(backendOptions({ bucket: this.bucket.name, fetch, ...(list && { list, files: "bytes" }) }));
      await backend.request("POST", "", { "Answer-Id": `a${n}`, ...asUser(chat.user) }, { id: chat.id, messages });
    };
    return new Call({ kind: "ask", chat, user: chat.user, question, answer: `a${n}`, list, perform });
  }

  update(chat) {
    const n = this.#count++;
    const label = { title: `${chat.tag}title${n}`, metadata: { note: `${chat.tag}metadata${n}` } };
    return new Call({ kind: "update", chat, user: chat.user, label, perform: (fetch) => this.#store(fetch).update(chat.user, chat.id, label) });
  }

  /** With `byPage`, the call uses the handler's route. */
  delete(chat, { byPage = false } = {}) {
    const perform = (fetch) => {
      if (!byPage) return this.#store(fetch).delete(chat.user, chat.id);
      return senderTo(backendOptions({ bucket: this.bucket.name, fetch, list: true })).request("DELETE", `/${chat.id}/messages`, asUser(chat.user));
    };
    return new Call({ kind: "delete", chat, user: chat.user, perform });
  }

  erase(user) {
    return new Call({ kind: "erase", user, perform: (fetch) => this.#store(fetch).erase(user) });
  }

  reindex() {
    return new Call({ kind: "reindex", perform: (fetch) => this.#store(fetch).reindex() });
  }

  list(user, options) {
    return new Call({ kind: "list", user, perform: (fetch) => this.#store(fetch).list(user, options) });
  }

  messages(chat) {
    return new Call({ kind: "messages", chat, user: chat.user, versions: [chat.questions], perform: (fetch) => this.#store(fetch).read(chat.user, chat.id) });
  }

  /** Does what an application may do beside the handler. */
  async setAttributes(chat) {
    if (chat.state === "open" && chat.questions.length > 0) await this.bucket.stream(chat.log).setAttrs({ title: `${chat.tag}attribute` });
  }

  /** Runs the calls one after the other, without checks. */
  async prepare(...makers) {
    for (const make of makers) {
      const call = make();
      await this.#interleave([call], ([only]) => only);
      assert.ifError(call.error);
      this.#apply([call]);
    }
  }

  /** Runs calls at once, and then checks all properties. `choose` selects the call that sends the next request. */
  async run(calls, choose = ([first]) => first) {
    const listed = this.chats.filter((chat) => chat.state === "open" && chat.questions.length > 0 && !chat.awaitsReindex);
    await this.#interleave(calls, choose);
    try {
      for (const call of calls) this.#checkOutcome(call, calls, listed);
      this.#apply(calls);
      await this.#repeatRacedErasures(calls);
      await this.#checkChats(calls);
      await this.#checkErased(calls);
    } catch (cause) {
      throw new Error(`${cause.message}\nafter these calls:\n${this.#trace.join("\n")}`, { cause });
    }
  }

  async #interleave(calls, choose) {
    this.#calls = calls;
    for (const call of calls) void call.start();
    await Promise.all(calls.map((call) => call.paused()));
    const running = () => calls.filter(({ ended }) => !ended);
    while (running().length > 0) {
      const call = choose(running());
      await call.sendNext((url, init) => this.#send(call, url, init));
    }
    this.#trace.push(calls.join(" | "));
  }

  /** A question takes effect when Ursula accepts its entry. */
  async #send(call, url, init) {
    const response = await fetch(url, init);
    if (init.method === "PUT" && !url.includes("/retention/")) this.#written.add(url);
    if (response.ok && call.kind === "ask" && init.method === "POST" && url.endsWith(call.chat.log)) {
      const isEntry = (await new Response(init.body).text()).includes(`"${call.answer}"`);
      if (isEntry) this.#storeQuestion(call);
    }
    return response;
  }

  #storeQuestion(call) {
    const { chat } = call;
    chat.awaitsReindex = !call.list && (chat.awaitsReindex || chat.questions.length === 0);
    chat.store(call.question);
    call.stored = true;
    for (const reader of this.#calls) if (reader.chat === chat) reader.versions?.push(chat.questions);
  }

  #checkOutcome(call, calls, listed) {
    const isErased = (chat) => chat.state !== "open" || calls.some((other) => erases(other, chat));
    const racesErasure = calls.some((other) => other !== call && other.kind === "erase" && concerns(call, other.user));
    if (call.kind === "list") assert.ok(call.requests <= 3, `a list has taken ${call.requests} requests`);
    const isDeleted = call.chat?.state === "deleted" && !racesErasure;
    if (isDeleted && call.kind !== "delete") assert.ok(call.crashed || call.error?.status === 410, `a deleted chat has accepted: ${call}`);
    if (call.error) {
      assert.ok(call.crashed || racesErasure || this.#mayRefuse(call, calls, isErased), `unexpected failure: ${call}: ${call.error.stack}`);
    } else if (call.kind === "ask") {
      assert.ok(call.stored, `an acknowledged question is not stored: ${call}`);
    } else if (call.kind === "messages" && !isErased(call.chat)) {
      checkMessages(call.result.messages, call.versions);
    } else if (call.kind === "list") {
      const due = listed.filter((chat) => chat.user === call.user && !isErased(chat));
      for (const chat of due) assert.ok(call.result.chats.some(({ id }) => id === chat.id), `a concurrent list lacks ${chat.tag}`);
    }
  }

  #mayRefuse({ kind, chat, error }, calls, isErased) {
    if (error.status === 410) return chat !== undefined && isErased(chat);
    // A chat may have had no question when the call began.
    if (error.status === 404) return kind === "update" && (chat.questions.length === 0 || chat.awaitsReindex || isErased(chat) || asksIn(calls, chat).length > 0);
    return error.status === 409 && kind === "ask" && asksIn(calls, chat).length > 1;
  }

  #apply(calls) {
    for (const chat of this.chats) {
      const updates = calls.filter((call) => call.kind === "update" && call.chat === chat && (call.succeeded || call.crashed));
      if (updates.some(({ succeeded }) => succeeded)) chat.labels = [];
      chat.labels.push(...updates.map(({ label }) => label));
      const isReindexed = calls.some(({ kind, succeeded }) => kind === "reindex" && succeeded);
      const erasures = calls.filter((call) => erases(call, chat));
      const isUndisturbed = chat.state === "open" && erasures.length === 0 && asksIn(calls, chat).length === 0;
      if (isReindexed && isUndisturbed) chat.awaitsReindex = false;
      if (erasures.some(({ kind, succeeded }) => kind === "erase" && succeeded)) chat.reset();
      else if (erasures.some(({ kind }) => kind === "erase")) chat.state = "doubtful";
      else if (erasures.some(({ succeeded }) => succeeded)) chat.state = "deleted";
      else if (erasures.length > 0 && chat.state === "open") chat.state = "doubtful";
    }
  }

  /**
   * Two races need a second call. A writer that a deletion has overtaken repeats the deletion, unless that writer crashes.
   * And `erase` leaves no stream that could refuse a writer, which may therefore begin a new chat, or leave a closed log.
   */
  async #repeatRacedErasures(calls) {
    const writers = calls.filter(({ kind }) => writingKinds.includes(kind));
    for (const user of new Set(calls.filter(({ kind }) => kind === "erase").map(({ user }) => user))) {
      const rivals = calls.filter((call) => concerns(call, user) && [...writingKinds, "delete"].includes(call.kind));
      if (rivals.length === 0) continue;
      const hasNewChat = (await all(this.bucket.list(`chats/${user}/`))).some(({ name, closed }) => name.endsWith("/log") && !closed);
      const hasCrash = calls.some((call) => call.crashed && concerns(call, user));
      if (!hasNewChat && !hasCrash) await this.#checkUnreadable(tracesOf(this.chats.filter((chat) => chat.user === user)));
      await this.prepare(() => this.erase(user));
    }
    for (const chat of this.chats.filter(({ state }) => state === "deleted")) {
      const hasCrashedWriter = writers.some((call) => call.crashed && (call.chat ?? chat) === chat);
      if (hasCrashedWriter && calls.some((call) => erases(call, chat))) await this.prepare(() => this.delete(chat));
    }
  }

  async #checkChats(calls) {
    const store = this.#store();
    for (const user of ["ann", "bob"]) {
      const { chats: rows } = await store.list(user);
      assert.deepEqual(rows, rows.toSorted((a, b) => b.time - a.time));
      for (const chat of this.chats.filter((chat) => chat.user === user)) {
        const row = rows.find(({ id }) => id === chat.id);
        const { messages } = (await store.read(user, chat.id).catch(unlessDeleted)) ?? {};
        if (messages?.length > 0 && !chat.awaitsReindex) assert.ok(row, `the list lacks ${chat.tag}`);
        if (chat.state === "deleted") assert.deepEqual([chat.tag, row, messages], [chat.tag, undefined, undefined]);
        if (chat.state === "doubtful" && !row && !chat.awaitsReindex) await this.#checkEmptied(chat);
        if (chat.state !== "open") continue;
        checkMessages(messages, [chat.questions]);
        if (row) checkRow(row, chat, calls);
      }
    }
  }

  /** A user can repeat a failed deletion only while the chat is listed, so its questions must go before its row. */
  async #checkEmptied(chat) {
    const { firstRecord, nextRecord } = await this.bucket.stream(chat.log).head().catch((error) => (assert.equal(error.status, 404), {}));
    assert.equal(firstRecord, nextRecord, `the list lacks ${chat.tag}, whose log has entries`);
  }

  async #checkErased(calls) {
    const users = calls.filter(({ kind, succeeded }) => kind === "erase" && succeeded).map(({ user }) => user);
    const isTouched = (chat) => calls.some((call) => concerns(call, chat.user));
    const erased = this.chats.filter((chat) => users.includes(chat.user) || (chat.state === "deleted" && isTouched(chat)));
    if (erased.length > 0) await this.#checkUnreadable([...tracesOf(erased), ...users.map((user) => `chats/${user}/`)]);
  }

  async #checkUnreadable(traces) {
    for (const [url, body] of await readEverything(this.bucket, this.#written)) {
      for (const trace of traces) assert.ok(!body.includes(trace), `${url} still has ${trace}: ${body}`);
    }
  }
}

const concerns = (call, user) => call.kind === "reindex" || call.user === user;
const erases = (call, chat) => (call.kind === "delete" && call.chat === chat) || (call.kind === "erase" && call.user === chat.user);
const tracesOf = (chats) => chats.flatMap(({ tag }) => [tag, btoa(tag)]);
const asksIn = (calls, chat) => calls.filter((call) => call.kind === "ask" && call.chat === chat);

function unlessDeleted(error) {
  if (error.status !== 410) throw error;
}

/** The questions, with their files, must be one of `versions`, and each answer must be that of its question. */
function checkMessages(messages, versions) {
  const questions = JSON.parse(JSON.stringify(messages.filter(({ role }) => role === "user")));
  assert.deepEqual(questions, versions.find((version) => isDeepStrictEqual(version, questions)) ?? versions.at(-1));
  const texts = textsOf(messages);
  messages.forEach(({ role }, n) => {
    if (role === "assistant") assert.ok(`re ${texts[n - 1]}`.startsWith(texts[n]), `"${texts[n]}" follows "${texts[n - 1]}"`);
  });
}

function checkRow({ title, metadata }, chat, calls) {
  if ("note" in metadata) {
    assert.ok(chat.labels.some((label) => isDeepStrictEqual(label, { title, metadata })), `${chat.tag} has an outdated title: ${title}`);
    return;
  }
  assert.ok(chat.labels.includes(undefined), `${chat.tag} has lost its title`);
  const [only, ...others] = calls;
  const hasJustAsked = others.length === 0 && only.chat === chat && only.list && only.succeeded;
  if (hasJustAsked) assert.equal(title, textsOf(chat.questions)[0]);
}
