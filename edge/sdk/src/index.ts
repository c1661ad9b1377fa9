export type { Producer } from "./appender.js";
export { Bucket } from "./bucket.js";
export type { BucketSettings, Change, DeletedStream, ListedStream, ListOptions, Operation } from "./bucket.js";
export type { Cancel, ConnectionOptions } from "./connection.js";
export { UnknownOutcomeError, UrsulaError } from "./errors.js";
export { indexedDbStorage } from "./indexeddb.js";
export type { Batch, Update } from "./live.js";
export type { OpenOptions } from "./opening.js";
export type { ProviderOptions, Status } from "./provider/options.js";
export type { Provider } from "./provider/provider.js";
export type { ReadOptions } from "./reading.js";
export { signToken, signUrl } from "./sign.js";
export type { Permission } from "./sign.js";
export type { Pending, Storage, Stored } from "./storage.js";
export { Stream } from "./stream.js";
export type {
  AppendOptions,
  Appended,
  Attrs,
  CreateOptions,
  DocumentEvent,
  ForkOptions,
  Head,
  Origin,
  Snapshot,
} from "./stream.js";
export type { SubscribedStream } from "./subscription.js";
export type { WebhookNotification } from "./webhook.js";
export type { Work, Working, WorkOptions } from "./worker/options.js";
export type { DeleteOptions, WriteOptions } from "./writing.js";
