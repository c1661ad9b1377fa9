import { encodeText, toBase64Url } from "./bytes.js";
import { CredentialError } from "./errors.js";
import { BucketUrls, builtIn, withQuery } from "./urls.js";

/**
 * What a signed URL grants: one stream, or all whose names begin with the whole segments of a prefix. The prefix
 * `inbox/1` covers that stream and `inbox/1/a`, but not `inbox/10`.
 */
export type Permission = ({ name: string; prefix?: never } | { prefix: string; name?: never }) & {
  /**
   * The bucket's name. Omit the key for the built-in bucket. `"v1"` is refused, because it may be the name of a tenant.
   *
   * A `bucket` or `name` that is present but empty or `undefined` throws a `TypeError`, because it would select other
   * streams.
   */
  bucket?: string;
  /** The operations that the holder may perform. If it is omitted or `undefined`, the URL grants only reading. */
  may?: readonly ("read" | "append" | "create" | "delete")[];
  /** How long the URL is valid. If it is omitted or `undefined`, the URL lasts ten minutes. */
  seconds?: number;
  /** Names the holder in the server's log and limits. */
  subject?: string;
};

const operations = ["read", "append", "create", "delete"];

/**
 * Refuses values that would select other streams, such as that of an unset variable. Here only an omitted key has a
 * default.
 */
function checkStreams(permission: Permission): void {
  for (const key of ["name", "bucket"] as const) {
    if (key in permission && !permission[key])
      throw new CredentialError(`${key} is empty: give it a value, or omit the key`);
  }
  if (permission.bucket === builtIn)
    throw new CredentialError(`the bucket name ${builtIn} is reserved: omit the key for the built-in bucket`);
}

/**
 * Returns the token of a signed URL. `secret` is a line of the server's `--url-key` file, so call it on a backend only.
 */
export async function signToken(secret: string, permission: Permission): Promise<string> {
  const { name, prefix, bucket = builtIn, may = ["read"], seconds = 600, subject } = permission;
  const secretBytes = encodeText(typeof secret === "string" ? secret.trim() : "");
  if (secretBytes.length < 32) throw new CredentialError("a secret has at least 32 bytes");
  if (!name === !prefix) throw new CredentialError("a permission has a name or a prefix");
  if (!Number.isFinite(seconds) || seconds <= 0) throw new CredentialError("seconds is a positive number");
  if (!Array.isArray(may) || may.length === 0 || !may.every((word: string) => operations.includes(word)))
    throw new CredentialError(`may is a list of ${operations.join(", ")}`);
  checkStreams(permission);
  const place = bucket === builtIn ? { stream: name } : { bucket, path: name };
  const claims = { ...place, prefix, may, sub: subject, exp: Math.floor(Date.now() / 1000 + seconds) };
  const signed = [{ alg: "HS256", typ: "JWT" }, claims]
    .map((part) => toBase64Url(encodeText(JSON.stringify(part))))
    .join(".");
  const key = await crypto.subtle.importKey("raw", secretBytes, { name: "HMAC", hash: "SHA-256" }, false, ["sign"]);
  return `${signed}.${toBase64Url(new Uint8Array(await crypto.subtle.sign("HMAC", key, encodeText(signed))))}`;
}

/**
 * Returns a signed URL. With `name`, it is the URL of that stream. With `prefix`, it is a URL at which an `EventSource`
 * can watch the streams below it. `secret` is a line of the server's `--url-key` file and grants everything, so call
 * this function only on a backend.
 */
export async function signUrl(server: string, secret: string, permission: Permission): Promise<string> {
  const urls = new BucketUrls(server, permission.bucket ?? builtIn);
  const token = await signToken(secret, permission);
  const { name, prefix } = permission;
  return (
    prefix === undefined
      ? withQuery(urls.stream(name), { token })
      : withQuery(urls.listing, { live: "sse", prefix: prefix.replace(/\/?$/, "/"), token })
  ).href;
}
