/**
 * A request or a call that the chat's rules refuse. Its message is for the user, and `status` is the HTTP status, so a
 * route can pass both on to a page. Other errors, such as an `UrsulaError`, may have internal details.
 */
export class Refusal extends Error {
  constructor(
    readonly status: number,
    message: string,
  ) {
    super(message);
  }
}

export const deleted = (): Refusal => new Refusal(410, "This chat was deleted.");
