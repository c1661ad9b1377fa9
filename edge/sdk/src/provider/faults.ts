import type { Credential } from "../credential.js";
import { asError, hasStatus, isErrorPage, isTemporary, UrsulaError } from "../errors.js";
import type { Outage } from "../outage.js";
import { Condition } from "../wait.js";

type Kind = "read" | "write" | "content" | "history" | "waiting" | "storage" | "connection";

/** Reports whether the server has refused a request, and did not just fail to serve it. Only a proxy sends 501. */
export const isRefusal = (error: unknown): error is UrsulaError => !isTemporary(error) && !hasStatus(error, 501);

/** The current errors of a provider. Its parts also wait on `changed` for any change of its state. */
export class Faults {
  readonly changed = new Condition();
  readonly current: Partial<Record<Kind, Error>> = {};
  /** The number of failed requests. */
  failures = 0;
  /** The last refusal that a retry cannot cure, as a new object each time. */
  permanent: { error: Error } | undefined;

  constructor(
    private readonly onError: (error: unknown) => void,
    private readonly credential: Credential,
    private readonly outage: Outage,
  ) {}

  /**
   * The server's current refusal of reads. That of `renew` does not count, because it may be an outage of the backend.
   */
  get readRefusal(): Error | undefined {
    return this.credential.refusedWith(this.current.read) ? undefined : this.current.read;
  }

  readonly report = (error: unknown): void => {
    try {
      this.onError(error);
    } catch (thrown) {
      console.error(thrown);
    }
  };

  /** Sets or clears an error. One that repeats is reported once, and a lost connection only to the `outage`. */
  set(kind: Kind, error: unknown): void {
    if (kind === "connection") {
      if (error === undefined) this.outage.worked();
      else this.outage.retrying(error);
    }
    const [before, after] = [this.current[kind], error === undefined ? undefined : asError(error)];
    if (before?.message === after?.message) return;
    this.current[kind] = after;
    if (after && kind !== "connection") this.report(after);
    this.changed.notify();
  }

  /** Reports whether a retry cannot cure a failure. */
  isPermanent(error: unknown): error is UrsulaError {
    return isRefusal(error) && !isErrorPage(error) && !(error.status === 401 && this.credential.renewable);
  }

  /** Records a failed request, and reports whether a retry cannot cure it. */
  failed(kind: "read" | "write", error: unknown): boolean {
    const permanent = this.isPermanent(error);
    this.failures++;
    if (permanent) this.permanent = { error };
    const refused = isRefusal(error) || this.credential.refusedWith(error);
    this.set(refused ? kind : "connection", error);
    if (refused) this.set("connection", undefined);
    this.changed.notify();
    return permanent;
  }
}

/** Returns a refusal that the provider has concluded from the server's answers. */
export const refusal = (status: number, code: string, detail: string): UrsulaError =>
  new UrsulaError(status, code, detail);
