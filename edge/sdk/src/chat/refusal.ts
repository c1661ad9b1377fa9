/** A request that the handler refuses. The message is the response's text, which a page can show. */
export class Refusal extends Error {
  constructor(
    readonly status: number,
    message: string,
  ) {
    super(message);
  }
}

export const deleted = (): Refusal => new Refusal(410, "This chat was deleted.");
