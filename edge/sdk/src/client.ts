import { Appender, type Attempt, setProducer, writeWithOwnProducers } from "./appender.js";
import { type Call, checkedHeaders, Connection, type ConnectionOptions, type Delivery } from "./connection.js";
import { Follower } from "./follower.js";
import { isAppended } from "./proofs.js";
import type { BucketUrls } from "./urls.js";

/** What the streams of a `Bucket` share. A `Stream` that is opened by its URL has a client of its own. */
export class Client {
  readonly connection: Connection;
  readonly appender = new Appender();
  readonly follower: Follower;

  /** `bucket` has the URLs of the bucket, if it is known. */
  constructor(
    options: ConnectionOptions,
    readonly bucket?: BucketUrls,
  ) {
    this.connection = new Connection(options);
    this.follower = new Follower(this.connection, bucket !== undefined);
  }

  /**
   * Sends an append or a close, and returns its acknowledgement. Unless the request names a producer, it gets one if it
   * has data. `send` makes one attempt.
   */
  post(
    url: string | URL,
    init: RequestInit,
    hasData: boolean,
    connection = this.connection,
    send = (call: Call, delivery: Delivery): Promise<Response> => connection.once(url, call, delivery),
  ): Promise<Response> {
    const attempt: Attempt<Response> = ([producer], signal, delivery) => {
      const headers = new Headers(init.headers);
      if (producer) setProducer(headers, producer);
      return send({ ...init, headers, signal, proof: isAppended }, delivery);
    };
    if (checkedHeaders(init.headers).has("Producer-Id"))
      return writeWithOwnProducers(connection, url, attempt, init.signal);
    return this.appender.write(connection, url, hasData ? [String(url)] : [], attempt, init.signal);
  }
}
