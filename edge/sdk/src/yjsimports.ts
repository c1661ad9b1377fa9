// What the provider uses of Yjs. It gets these as one value, and from all of Yjs as a value a bundler could drop
// nothing.
export {
  applyUpdate,
  ContentDeleted,
  ContentFormat,
  ContentString,
  convertUpdateFormatV2ToV1,
  createDeleteSetFromStructStore,
  decodeUpdate,
  Doc,
  encodeStateAsUpdate,
  findIndexSS,
  GC,
  getState,
  ID,
  Item,
  mergeUpdates,
  transact,
  UpdateEncoderV1,
} from "yjs";
