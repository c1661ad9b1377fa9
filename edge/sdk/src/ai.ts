// Resumable chats for the Vercel AI SDK. Each answer is one JSON stream of the AI SDK's UI message chunks. See
// docs/use/ai-chat.md.
export { closeIfAbandoned, closeIfStale } from "./answer/abandoned.js";
export type { BackendOptions, Question } from "./answer/backend.js";
export type { Chunk } from "./answer/format.js";
export type { ResumeOptions } from "./answer/reader.js";
export { answerHeader, type ChatRequest } from "./answer/request.js";
export { chatTransport, resumable, type Transport } from "./answer/transport.js";
export { type Generate, writeAnswer, type WriteOptions } from "./answer/writer.js";
export {
  type ChatClient,
  chatClient,
  type ChatClientOptions,
  type FollowedChat,
  type FollowChatOptions,
} from "./chat/client.js";
export {
  type ChatStore,
  chatStore,
  type ChatStoreOptions,
  type ChatUpdate,
  type ListChatsOptions,
} from "./chat/collection.js";
export { type ChatContext, chatHandler, type ChatHandlerOptions, type ChatRun } from "./chat/handler.js";
export type { History as ChatHistory } from "./chat/log.js";
export type { ChatPage, ListedChat } from "./chat/paging.js";
export type { Reindexed } from "./chat/reindex.js";
export type { ChatAnswer } from "./chat/source.js";
export { Refusal as ChatRefusal } from "./chat/refusal.js";
