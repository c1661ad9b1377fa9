// The requests of a page to its backend.

/** The request header that names an answer. Its value is the last segment of the name of the answer's stream. */
export const answerHeader = "Answer-Id";

/** What every request of the AI SDK to its transport has. */
export interface ChatRequest {
  chatId: string;
  abortSignal?: AbortSignal;
  headers?: Record<string, string> | Headers;
  /** The conversation, in requests that start an answer. */
  messages?: readonly { role: string }[];
}

/**
 * Reports whether a request loads a message that is no longer the chat's last. The AI SDK tells a resume nothing of the
 * messages.
 */
export const isEarlier = (request: ChatRequest): boolean =>
  (request as { metadata?: { earlier?: unknown } | null }).metadata?.earlier === true;

/** The header's value, in any spelling of its name. */
export const answerOf = (request: ChatRequest): string | null => new Headers(request.headers).get(answerHeader);

/** With null, the request asks for the chat's latest answer. */
export function withAnswer<R extends ChatRequest>(request: R, answer: string | null): R {
  if (answerOf(request) === answer) return request;
  const others = new Headers(request.headers);
  others.delete(answerHeader);
  return {
    ...request,
    headers: { ...Object.fromEntries(others), ...(answer === null ? {} : { [answerHeader]: answer }) },
  };
}
