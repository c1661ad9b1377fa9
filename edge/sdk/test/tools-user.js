// The page and the user of a chat with tools, for Node and for browsers.

/** Returns the options of a chat whose client-side tools add their calls to `runs`. */
export const behaviour = (ai, chat, runs) => ({
  onToolCall({ toolCall: { toolName: tool, toolCallId, input } }) {
    if (tool !== "client") return;
    runs.push(input.name);
    chat().addToolOutput({ tool, toolCallId, ...(input.fails ? { state: "output-error", errorText: "no" } : { output: { of: input.name } }) });
  },
  sendAutomaticallyWhen: (state) => ai.lastAssistantMessageIsCompleteWithToolCalls(state) || ai.lastAssistantMessageIsCompleteWithApprovalResponses(state),
});

const tick = () => new Promise((resolve) => setTimeout(resolve, 10));
const named = ({ id }) => ({ headers: { "Answer-Id": id } });

/** Loads a history, asks the other questions, decides on approvals, and stops answers. It returns what the page shows, unless `gone` holds first. */
export async function converse(chat, { history, saved, questions }, { runs, stop, gone = () => false }) {
  const errors = [];
  async function finish(request) {
    for (let stopped = false; !gone(); ) {
      await tick();
      const { status, error, messages } = chat();
      const parts = messages.at(-1)?.role === "assistant" ? messages.at(-1).parts : [];
      const [text, asked] = [parts.at(-1)?.text ?? "", parts.find(({ state }) => state === "approval-requested")];
      if (gone()) return;
      if (status === "error") return (await request, void errors.push(error.message), chat().clearError());
      if (status === "ready" && text.endsWith("END")) return request;
      if (text.endsWith("STOP") && !stopped) stopped = await stop().then(() => true);
      if (status !== "ready" || !asked) continue;
      runs.push(asked.input.name);
      await chat().addToolApprovalResponse({ id: asked.approval.id, approved: !asked.input.denied, reason: asked.input.name });
    }
  }
  const asked = history.filter(({ role }) => role === "user");
  for (const question of saved ? asked.slice(-1) : asked) {
    if (gone()) break;
    chat().setMessages(saved ? history : [...chat().messages, question]);
    const resumed = chat().resumeStream(saved ? {} : named(question));
    // Until the replay has begun, the page shows the saved message, whose approvals may be outdated.
    let ended = false;
    void resumed.then(() => (ended = true));
    while (!ended && chat().status === "ready") await tick();
    await finish(resumed);
  }
  for (const question of questions.slice(asked.length)) if (!gone()) await finish(chat().sendMessage(question, saved ? {} : named(question)));
  return { messages: chat().messages, error: errors.at(-1) };
}
