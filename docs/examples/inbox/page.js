// Shows the latest step of each run. One request reports the runs with their titles, and another one delivers the steps of all that are not done.
import { Bucket } from "@ursula/sdk";

const renew = async () => (await fetch("/inbox-url")).text();
const signed = new URL(await renew());
const prefix = signed.searchParams.get("prefix");
const bucket = new Bucket(signed.origin, { token: signed.href, renew });

const rows = new Map();
const offsets = new Map(); // of the runs that may have further steps
let following = new AbortController();

function summarize() {
  document.getElementById("summary").textContent = `${rows.size} runs, ${offsets.size} at work`;
}

// A request has a fixed list, so a new run replaces it. The others continue at their offsets.
async function followSteps() {
  following.abort();
  following = new AbortController();
  for await (const update of bucket.follow(offsets, { signal: following.signal })) {
    const cells = rows.get(update.name)?.cells;
    const step = update.messages?.at(-1);
    if (cells && step) [cells[1].textContent, cells[2].textContent] = [step.number, step.text];
    if (cells && update.error) cells[2].textContent = update.error.message;
    if (update.error || update.closed || !cells) offsets.delete(update.name);
    else offsets.set(update.name, update.offset);
    summarize();
  }
}

let current = false;
for await (const change of bucket.watch(prefix, { attrs: true })) {
  const name = change.stream?.name ?? change.name;
  if (change.type === "deleted") {
    rows.get(name).remove();
    rows.delete(name);
    offsets.delete(name);
  } else if (change.type === "stream" && !rows.has(name)) {
    const row = document.getElementById("runs").insertRow(0);
    for (const text of ["", "", "Starting …"]) row.insertCell().textContent = text;
    rows.set(name, row);
    offsets.set(name, "-1");
    if (current) followSteps();
  } else if (change.type === "current" && !current) {
    current = true;
    followSteps();
  }
  if (change.type === "stream") rows.get(name).cells[0].textContent = change.stream.attrs?.title ?? "Untitled";
  summarize();
}
