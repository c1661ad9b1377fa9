// The part of tabs.page.js that only pages with Loro load, because it is large.
export { connectLoro } from "@ursula/sdk/loro";
export { LoroDoc } from "loro-crdt/base64";
