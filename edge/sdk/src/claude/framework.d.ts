// The one function that the store takes from the framework, so that the SDK builds without it. integration/sessions
// checks the real types.
declare module "@anthropic-ai/claude-agent-sdk" {
  interface Summary {
    sessionId: string;
    mtime: number;
    data: Record<string, unknown>;
  }

  export function foldSessionSummary(
    previous: Summary | undefined,
    key: { projectKey: string; sessionId: string },
    entries: object[],
  ): Summary;
}
