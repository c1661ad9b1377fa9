import { concat, decodeText, encodeText, fromBase64Url, toBytes } from "./bytes.js";
import { now } from "./clock.js";
import type { Connection } from "./connection.js";
import { bodyHas } from "./proofs.js";
import { streamsOf, type SubscribedStream, type Wake } from "./subscription.js";
import { sleep } from "./wait.js";

/** The request of a webhook subscription. */
export interface WebhookNotification {
  /**
   * The subscription that sent the request. All subscriptions of a bucket have the same keys, so check that this one is
   * yours.
   */
  subscriptionId: string;
  /** Identifies this wake. Send it as `wake_id` in each callback. */
  wakeId: string;
  /** The generation of this wake. Send it in each callback. */
  generation: number;
  /**
   * The pending streams, followed by the idle ones that the subscription names, as far as they fit into the request.
   */
  streams: SubscribedStream[];
  /** The URL for acknowledgements, if the receiver responds before it has done the work. */
  callbackUrl: string;
  /** The bearer token for `callbackUrl`. */
  callbackToken: string;
}

/** How far a signature's time may be from the receiver's clock. */
const replayWindowMs = 300_000;

/** How long keys are cached, and so how long one is still accepted after the server has withdrawn it. */
const keysTtlMs = 300_000;

/** The least time between two downloads of the keys, because anybody can send an unknown key id. */
const downloadEveryMs = 1000;

/** @internal Verifies webhooks with the key set at one URL. */
export class WebhookVerifier {
  #keys = new Map<string | undefined, CryptoKey>();
  #expires = 0;
  #lastDownload = -Infinity;
  #download: Promise<void> | undefined;

  constructor(
    private readonly connection: Connection,
    private readonly url: string,
  ) {}

  async verify(body: string | Uint8Array, header: unknown): Promise<WebhookNotification> {
    const bytes = toBytes(body);
    const field = (pattern: string): string | undefined =>
      typeof header === "string" ? new RegExp(`(?:^|,) *${pattern} *(?:,|$)`).exec(header)?.[1] : undefined;
    const [time, id, signature] = [field("t=(\\d+)"), field("kid=([^, ]+)"), field("ed25519=([\\w-]{86})")];
    if (!time || !id || !signature) throw new Error("the Webhook-Signature header is missing or malformed");
    if (Math.abs(Date.now() - Number(time) * 1000) > replayWindowMs)
      throw new Error("the webhook's timestamp is more than five minutes from this clock");
    const key = await this.#key(id);
    if (!key) throw new Error(`the webhook's key is not in ${this.url}`);
    const decoded = fromBase64Url(signature);
    if (!(await crypto.subtle.verify("Ed25519", key, decoded, concat([encodeText(`${time}.`), bytes]))))
      throw new Error("the webhook's signature does not match its body");
    const wake = JSON.parse(decodeText(bytes)) as Wake & {
      subscription_id: string;
      callback_url: string;
      callback_token: string;
    };
    return {
      subscriptionId: wake.subscription_id,
      wakeId: wake.wake_id,
      generation: wake.generation,
      streams: streamsOf(wake),
      callbackUrl: wake.callback_url,
      callbackToken: wake.callback_token,
    };
  }

  async #key(id: string): Promise<CryptoKey | undefined> {
    if (!this.#keys.has(id) || now() >= this.#expires)
      await (this.#download ??= this.#load().finally(() => {
        this.#download = undefined;
      }));
    return this.#keys.get(id);
  }

  /** Makes one attempt, because the server repeats a webhook that fails. */
  async #load(): Promise<void> {
    await sleep(Math.max(0, this.#lastDownload + downloadEveryMs - performance.now()));
    this.#lastDownload = performance.now();
    const { keys } = (await (await this.connection.once(this.url, { proof: bodyHas("keys") })).json()) as {
      keys: (JsonWebKey & { kid?: string })[];
    };
    const imported = keys
      .filter(({ crv }) => crv === "Ed25519")
      .map(
        async ({ kid, kty, crv, x }) =>
          [kid, await crypto.subtle.importKey("jwk", { kty, crv, x }, "Ed25519", false, ["verify"])] as const,
      );
    this.#keys = new Map(await Promise.all(imported));
    this.#expires = now() + keysTtlMs;
  }
}
