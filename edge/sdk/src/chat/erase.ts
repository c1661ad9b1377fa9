// Deletes every stream of a user, including the closed logs of deleted chats, because their names have the user's ID.
import type { Bucket } from "../bucket.js";
import type { Cancel } from "../connection.js";
import { listNameOf, parseLogName } from "./names.js";
import { Refusal } from "./refusal.js";
import { deleteAll, namesBelow } from "./streams.js";

/** A round deletes what one listing has named. Further rounds delete what requests in progress have written since. */
const maxRounds = 10;

export async function eraseUser(bucket: Bucket, userPrefix: string, cancel: Cancel): Promise<void> {
  for (let round = 0; round < maxRounds; round++) {
    const names = await namesBelow(bucket, userPrefix, cancel);
    if (names.length === 0) return checkNoForks(bucket, userPrefix, cancel);
    // The logs go first, so that no question is stored meanwhile. The list goes last, so that a crash hides no chat.
    const logs = names.filter((name) => parseLogName(name));
    const list = names.filter((name) => name === listNameOf(userPrefix));
    const others = names.filter((name) => !parseLogName(name) && name !== listNameOf(userPrefix));
    for (const group of [logs, others, list]) await deleteAll(bucket, group, cancel);
  }
  throw new Refusal(409, "The user's pages keep creating chats. Sign the user out, and erase again.");
}

/** The server keeps the bytes of a deleted stream for as long as a fork reads them. */
async function checkNoForks(bucket: Bucket, userPrefix: string, cancel: Cancel): Promise<void> {
  for await (const { name } of bucket.listDeleted(userPrefix, cancel))
    throw new Refusal(409, `A fork still reads the deleted stream ${name}. Delete the fork, and erase again.`);
}
