// Where an application's chats are stored. `chatHandler` and `chatStore` share it.
import { Bucket } from "../bucket.js";
import { encodeText } from "../bytes.js";
import type { Cancel, ConnectionOptions } from "../connection.js";
import { segmentOf } from "../segments.js";
import { signUrl } from "../sign.js";
import { builtIn } from "../urls.js";
import type { Sign } from "./files.js";
import { ChatList } from "./list.js";
import { checkChatId, listNameOf } from "./names.js";
import { StoredChat } from "./store.js";
import { namesBelow } from "./streams.js";

interface Location {
  server: string | undefined;
  bucket?: string;
  publicServer?: string;
}

export class ChatStorage {
  readonly bucket: Bucket;
  readonly #publicServer: string;
  readonly #isListOptional: boolean;

  constructor(options: Location & ConnectionOptions, { isListOptional = false } = {}) {
    const { server, publicServer } = options;
    if (!server) throw new TypeError('server must be Ursula\'s URL, such as "http://localhost:4437"');
    this.bucket = new Bucket(server, options);
    this.#publicServer = publicServer ?? server;
    this.#isListOptional = isListOptional;
  }

  /** Checks the option `secret`, and returns the function that signs with it. */
  signerWith(secret: unknown): Sign {
    if (typeof secret !== "string" || encodeText(secret.trim()).length < 32)
      throw new TypeError("secret must be a line of the server's --url-key file, of at least 32 bytes");
    const place = this.bucket.name === builtIn ? {} : { bucket: this.bucket.name };
    return (name, seconds) => signUrl(this.#publicServer, secret, { name, seconds, ...place });
  }

  /** A read of a stream does not tell a missing bucket from a missing stream. A listing fails for a missing bucket. */
  async checkBucket(userPrefix: string, cancel: Cancel): Promise<void> {
    await namesBelow(this.bucket, listNameOf(userPrefix), cancel);
  }

  list(userPrefix: string, cancel: Cancel): ChatList {
    return new ChatList(this.bucket.stream(listNameOf(userPrefix)), cancel, this.#isListOptional);
  }

  async chat(userPrefix: string, id: unknown, cancel: Cancel): Promise<StoredChat> {
    checkChatId(id);
    const prefix = `${userPrefix}${await segmentOf(id)}/`;
    return new StoredChat(this.bucket, { id, prefix, list: this.list(userPrefix, cancel) }, cancel);
  }
}
