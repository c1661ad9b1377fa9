import { now } from "./clock.js";
import { asError, CredentialError, UrsulaError } from "./errors.js";
import { abortable, within } from "./wait.js";

export type Renew = () => string | Promise<string>;

/** The least time between two renewals that no 401 asked for. */
const doubtEveryMs = 10_000;

function tokenOf(tokenOrUrl: string): string {
  try {
    const text = tokenOrUrl.trim();
    const token = text.includes("://") ? new URL(text).searchParams.get("token") : text;
    if (token !== null && /^[!-~]*$/.test(token)) return token;
  } catch {
    // It is no string, or no URL.
  }
  throw new CredentialError("the credential is neither a token nor a signed URL");
}

/** `fetch` reports a network error as a `TypeError`. An `UrsulaError` is judged by its status. */
const mayBeOutage = (error: Error): boolean =>
  error instanceof TypeError ||
  error instanceof UrsulaError ||
  ["AbortError", "NetworkError", "TimeoutError"].includes(error.name);

/** A bearer token that concurrent requests renew together. */
export class Credential {
  #token: string;
  #renewal: Promise<void> | undefined;
  #renewedAt = -Infinity;
  readonly #refusals = new WeakSet<Error>();

  constructor(
    token: string,
    private readonly renew: Renew | undefined,
    private readonly timeoutMs: number,
  ) {
    this.#token = tokenOf(token);
  }

  /** The token, without a renewal. */
  get current(): string {
    return this.#token;
  }

  get renewable(): boolean {
    return this.renew !== undefined;
  }

  /** Reports whether an error is `renew`'s refusal to give a credential, as when the user has signed out. */
  refusedWith(error: unknown): boolean {
    return error instanceof Error && this.#refusals.has(error);
  }

  /** Returns the token, which is empty if there is none. It renews one that is missing or was `refused`. */
  async token(signal?: AbortSignal | null, refused = ""): Promise<string> {
    if (this.renew && this.#token === refused) await abortable(this.#renewed(this.renew), signal);
    return this.#token;
  }

  /** Renews the token in the background, because a newer one may have a permission that this one lacks. */
  doubt(): void {
    if (this.renew && now() - this.#renewedAt >= doubtEveryMs) this.#renewed(this.renew).catch(() => undefined);
  }

  /** After the timeout the next request calls `renew` again. A token that arrives later is still used. */
  #renewed(renew: Renew): Promise<void> {
    const run = async (): Promise<void> => {
      this.#renewedAt = now();
      const before = this.#token;
      try {
        const token = tokenOf(await renew());
        if (this.#token === before) this.#token = token;
      } catch (thrown) {
        const error = asError(thrown);
        if (error instanceof CredentialError || !mayBeOutage(error)) this.#refusals.add(error);
        throw error;
      }
    };
    return (this.#renewal ??= within(this.timeoutMs, "renew", run()).finally(() => (this.#renewal = undefined)));
  }
}
