// The page of a chat with tools in chat.test.js. Its backend is on another origin, and each render makes a new transport.
import { useChat } from "@ai-sdk/react";
import { chatTransport } from "@ursula/sdk/ai";
import * as ai from "ai";
import { createElement } from "react";
import { flushSync } from "react-dom";
import { createRoot } from "react-dom/client";
import { behaviour, converse } from "./tools-user.js";

const { id, api, ...start } = await (await fetch(`/load${location.search}`)).json();
const runs = (window.runs = []);
let chat;

function Chat() {
  chat = useChat({ id, transport: chatTransport({ api, credentials: "include", headers: () => ({ Authorization: "Bearer ann" }) }), ...behaviour(ai, () => chat, runs) });
  return createElement("pre", null, JSON.stringify(chat.messages));
}

flushSync(() => createRoot(document.body.appendChild(document.createElement("div"))).render(createElement(Chat)));
const setMessages = (messages) => flushSync(() => chat.setMessages(messages));
const { error } = await converse(() => ({ ...chat, setMessages }), start, { runs, stop: () => fetch("/stop") });
window.result = { messages: JSON.parse(document.querySelector("pre").textContent), error };
