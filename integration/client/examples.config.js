// Examples bring their own servers. Vitest would clear all mocks at the start of each test, including those of concurrent tests.
export default { test: { testTimeout: 600_000, hookTimeout: 600_000, clearMocks: false } };
