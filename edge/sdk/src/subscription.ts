// What claims and webhooks say about the streams of a subscription.

/** A stream of a subscription. Its work lies between the two offsets. */
export interface SubscribedStream {
  /** The stream's name in its bucket. */
  name: string;
  /** The offset up to which the stream is acknowledged. Read from here. */
  ackedOffset: string;
  /** The offset at which the work ends. */
  tailOffset: string;
  /** Whether the stream has unacknowledged work. */
  pending: boolean;
  /** How many bytes before `ackedOffset` were trimmed before they were acknowledged. */
  skippedBytes: number;
}

/** @internal The fields that the JSON of a claim and of a webhook share. */
export interface Wake {
  wake_id: string;
  generation: number;
  streams: { path: string; acked_offset: string; tail_offset: string; has_pending: boolean; skipped_bytes?: number }[];
}

/** @internal */
export const streamsOf = ({ streams }: Wake): SubscribedStream[] =>
  streams.map((s) => ({
    name: s.path,
    ackedOffset: s.acked_offset,
    tailOffset: s.tail_offset,
    pending: s.has_pending,
    skippedBytes: s.skipped_bytes ?? 0,
  }));
