// This file is only compiled.
import type { SessionStore as Expected } from "@anthropic-ai/claude-agent-sdk";
import { Bucket } from "@ursula/sdk";
import { SessionStore } from "@ursula/sdk/claude";

export const store: Required<Expected> = new SessionStore(new Bucket("http://127.0.0.1:4437"));
