// Creates a worker's subscription, and reads its status.
import type { Connection } from "../connection.js";
import { hasCode, UrsulaError } from "../errors.js";
import { json } from "../media.js";
import { bodyHas } from "../proofs.js";
import type { WorkOptions } from "./options.js";

/** Why a subscription cannot do its work. */
export interface Failure {
  code: string;
  message: string;
}

interface Subscription {
  lease_ttl_ms: number;
  streams: { path: string; acked_offset: string }[];
  failure?: Failure;
}

const isSubscription = bodyHas("subscription_id");

export async function readSubscription(
  connection: Connection,
  url: string,
  signal: AbortSignal,
): Promise<Subscription> {
  return (await (await connection.once(url, { signal, proof: isSubscription })).json()) as Subscription;
}

/**
 * Creates a subscription unless it exists, perhaps with another lease. If it is new, this returns the streams whose
 * data it skips.
 */
export async function subscribe(
  connection: Connection,
  url: string,
  { pattern, streams, wakeStream, leaseMs, start }: WorkOptions,
  signal: AbortSignal,
): Promise<string[]> {
  const put = async (lease: number | undefined): Promise<string[]> => {
    const body = JSON.stringify({
      type: "pull-wake",
      pattern,
      streams,
      wake_stream: wakeStream,
      lease_ttl_ms: lease,
      start,
    });
    const response = await connection.once(url, {
      method: "PUT",
      headers: { "Content-Type": json },
      body,
      signal,
      proof: isSubscription,
    });
    const created = (await response.json()) as Subscription;
    if (response.status !== 201) return [];
    return created.streams
      .filter(({ path, acked_offset: offset }) => path !== wakeStream && parseInt(offset) > 0)
      .map(({ path }) => path);
  };
  try {
    return await put(leaseMs);
  } catch (error) {
    if (!hasCode(error, "subscription-already-exists")) throw error;
  }
  try {
    return await put((await readSubscription(connection, url, signal)).lease_ttl_ms);
  } catch (error) {
    if (!hasCode(error, "subscription-already-exists")) throw error;
    const { status, code, headers } = error as UrsulaError;
    const remedy =
      "Deleting it drops its waiting work: give this worker another id, and keep one with the old options until that work is done";
    throw new UrsulaError(
      status,
      code,
      `the subscription exists with another pattern, other streams, another wake stream or a description. ${remedy}`,
      headers,
    );
  }
}
