import { Appender, setProducer } from "./appender.js";
import { Connection, type ConnectionOptions, header } from "./connection.js";
import { Follower } from "./follower.js";

/** What the streams of a `Bucket` share. A `Stream` that is opened by its URL has a client of its own. */
export class Client {
  readonly connection: Connection;
  readonly appender = new Appender();
  readonly follower: Follower;

  /** `bucket` has the URLs of the bucket, if it is known. */
  constructor(options: ConnectionOptions, bucket?: { root: string; listing: string }) {
    this.connection = new Connection(options);
    this.follower = new Follower(this.connection, bucket);
  }

  /** Sends an append or a close, and returns its acknowledgement. Unless the request names a producer, it gets one if it has data. */
  post(url: string | URL, init: RequestInit, hasData: boolean, connection = this.connection): Promise<Response> {
    if (new Headers(init.headers).has("Producer-Id")) return connection.request(url, init);
    return this.appender.write(connection, hasData ? [String(url)] : [], async ([producer], signal, delivery) => {
      const headers = new Headers(init.headers);
      if (producer) setProducer(headers, producer);
      const response = await connection.once(url, { ...init, headers, signal }, delivery);
      header(response, "Stream-Next-Offset"); // a proxy's page is no acknowledgement
      return response;
    }, init.signal);
  }
}
