// Limits how often a store renews the TTLs of a session's transcripts.

/** The most sessions whose last renewal is remembered. */
const maxSessions = 1000;

export class Renewals {
  /** By session, the oldest first. */
  readonly #times = new Map<string, number>();

  /** Calls `renew`, unless it has succeeded in the last quarter of the TTL. */
  async run(session: string, ttlSeconds: number, renew: () => Promise<void>): Promise<void> {
    const now = Date.now(); // a monotonic clock may stop while the host is suspended
    const age = now - (this.#times.get(session) ?? 0);
    if (age >= 0 && age < (ttlSeconds * 1000) / 4) return;
    try {
      await renew();
    } catch {
      return; // the next append or load tries again
    }
    this.#times.delete(session);
    this.#times.set(session, now);
    const [oldest] = this.#times.keys();
    if (oldest !== undefined && this.#times.size > maxSessions) this.#times.delete(oldest);
  }
}
