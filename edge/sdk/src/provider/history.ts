import { withoutSecrets } from "../errors.js";
import type { Local } from "./crdt.js";
import type { Mirror } from "./mirror.js";
import type { Ranges } from "./ranges.js";

const lost =
  "this document has discarded deleted content that the stream keeps, so its versions can be wrong until it is opened in a new Y.Doc. " +
  "Pass keepHistory: true in every editor that makes or restores versions, and check hasHistory(version) before restoring one";

/** Tells the application when its document does not have the history that it may expect. */
export class History {
  /** The document has discarded content that the mirror may get with the next update. */
  undecided = false;
  readonly #warned = new Set<string>();

  constructor(
    private readonly local: Local,
    private readonly url: string,
  ) {}

  /** Warns if the document has discarded content that the mirror has. */
  check(mirror: Mirror | undefined): void {
    const lacking = this.#warned.has(lost) ? undefined : this.#lacking(mirror);
    this.undecided = lacking?.empty === false;
    if (mirror && this.undecided && lacking?.overlaps(mirror.replica.version())) this.warn(lost);
  }

  /** Prints each text once. Applications may take `onError` for a failure. */
  warn(text: string): void {
    if (this.#warned.has(text)) return;
    this.#warned.add(text);
    console.warn(`ursula: ${withoutSecrets(this.url)}: ${text}`);
  }

  /** Returns what only the document has discarded, if the mirror has the stream's history. */
  #lacking(mirror: Mirror | undefined): Ranges | undefined {
    if (!mirror?.replica.history?.() || mirror.lacksHistory) return undefined;
    const discarded = this.local.discarded?.();
    return discarded?.empty ? discarded : discarded?.minus(mirror.replica.discarded?.());
  }
}
