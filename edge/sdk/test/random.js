// Random bytes that are the same in each run. URSULA_TEST_SEED selects others.
import { createCipheriv, createHash } from "node:crypto";

const key = createHash("sha256").update(process.env.URSULA_TEST_SEED || "1").digest();
const keystream = createCipheriv("aes-256-ctr", key, Buffer.alloc(16));

/**
 * Returns the next bytes of this process's sequence.
 * @param {number} size
 * @returns {Buffer}
 */
export const randomBytes = (size) => keystream.update(Buffer.alloc(size));
