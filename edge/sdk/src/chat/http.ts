// Reads the requests of pages, and keeps other sites out.
import { concat } from "../bytes.js";
import { isJson } from "../media.js";
import { isObject } from "./fold.js";
import { Refusal } from "./refusal.js";

async function bytesOf(request: Request, maxBytes: number): Promise<Uint8Array> {
  const reader = request.body?.getReader();
  const pieces: Uint8Array[] = [];
  let size = 0;
  while (reader) {
    const { done, value } = await reader.read();
    if (done) break;
    size += value.length;
    if (size > maxBytes) throw new Refusal(413, "The message is too large.");
    pieces.push(value);
  }
  return concat(pieces);
}

/** The application has passed a request whose body it has consumed. Both the page and `onError` get this error. */
export class ConsumedBodyError extends Refusal {
  constructor() {
    super(
      500,
      "The request's body was read before it reached chatHandler. Mount the handler before any body parser, or give the parser a request.clone().",
    );
  }
}

export async function readBody(request: Request, maxBytes: number): Promise<Record<string, unknown>> {
  if (request.bodyUsed || request.body?.locked) throw new ConsumedBodyError();
  const bytes = await bytesOf(request, maxBytes);
  // From a request that a middleware has read, an adapter for Node may build a body that is unused but empty.
  if (bytes.length === 0 && Number(request.headers.get("Content-Length")) > 0) throw new ConsumedBodyError();
  let value: unknown;
  try {
    value = JSON.parse(new TextDecoder().decode(bytes));
    JSON.stringify(value); // throws if it is nested too deeply
  } catch {
    value = undefined;
  }
  if (!isObject(value)) throw new Refusal(400, "The request's body is not a JSON object.");
  return value;
}

/** Returns the option `origin` as a list. */
export function originsOf(option: string | readonly string[] = []): readonly string[] {
  const origins = typeof option === "string" ? [option] : option;
  const invalid = origins.find((origin) => !/^[a-z][a-z\d+.-]*:\/\/[^/*?#]+$/.test(origin));
  if (invalid !== undefined)
    throw new TypeError(
      `origin must be such as "https://app.example.com", without a path or a wildcard, not ${JSON.stringify(invalid)}`,
    );
  return origins;
}

/**
 * Browsers send `Sec-Fetch-Site` only to HTTPS and localhost. Behind a proxy, the request's URL may not have the page's
 * host.
 */
function isSameOrigin({ headers, url }: Request): boolean {
  const [site, origin] = [headers.get("Sec-Fetch-Site"), headers.get("Origin")];
  if (site !== null) return site === "same-origin";
  return (
    origin === null ||
    [headers.get("X-Forwarded-Host"), headers.get("Host"), new URL(url).host].includes(
      origin.replace(/^https?:\/\//, ""),
    )
  );
}

/** Refuses a change that another site's page asks for with the user's cookies. A form cannot send JSON. */
export function checkSite(request: Request, origins: readonly string[]): void {
  if (request.method === "GET") return;
  if (!isSameOrigin(request) && !origins.includes(request.headers.get("Origin") ?? ""))
    throw new Refusal(403, "The page's origin is not in the option origin of chatHandler.");
  if (request.method === "POST" && !isJson(request.headers.get("Content-Type") ?? ""))
    throw new Refusal(415, "The request's Content-Type must be application/json.");
}

/** Adds the headers that every response has, and those of CORS for a listed origin. */
export function withHeaders(
  response: Response,
  { method, headers: asked }: Request,
  origins: readonly string[],
): Response {
  const [{ headers }, origin] = [response, asked.get("Origin")];
  headers.set("Cache-Control", "no-store");
  if (origin === null || !origins.includes(origin)) return response;
  headers.set("Vary", "Origin");
  headers.set("Access-Control-Allow-Origin", origin);
  headers.set("Access-Control-Allow-Credentials", "true");
  headers.set("Access-Control-Expose-Headers", "Location");
  if (method !== "OPTIONS") return response;
  headers.set("Access-Control-Allow-Methods", "GET, POST, DELETE");
  headers.set(
    "Access-Control-Allow-Headers",
    asked.get("Access-Control-Request-Headers") ?? "Answer-Id, Authorization, Content-Type",
  );
  headers.set("Access-Control-Max-Age", "600");
  return response;
}
