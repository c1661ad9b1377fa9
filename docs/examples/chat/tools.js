// What the model can do. The AI SDK runs a tool that needs approval only in the follow-up that has it.
import { generateId, tool } from "ai";
import { z } from "zod";

export const tools = {
  pay: tool({
    description: "Pays the user's bill.",
    inputSchema: z.object({ euros: z.number().positive() }),
    needsApproval: true,
    execute: () => ({ receipt: generateId() }), // a mock, whose receipt would show a second run
  }),
};
