// Starts the system's browser that URSULA_TEST_ENGINE names. Its tools are not dependencies of the package, so they come from the checkout.
import { once } from "node:events";
import { createServer } from "node:net";

const engine = await import(`./engines/${process.env.URSULA_TEST_ENGINE ?? "chromium"}.js`);

// Whatever a browser asks of other hosts goes to this proxy, which hangs up.
const nowhere = createServer((socket) => socket.destroy()).listen(0, "127.0.0.1").unref();
await once(nowhere, "listening");
const proxy = `http://127.0.0.1:${nowhere.address().port}`;

/**
 * Returns a browser with this part of Playwright's API: `newContext`, `newPage`, `close`, and a page's `goto`, `evaluate`,
 * `waitForFunction` and `keyboard.type`. A context stands for a device. Waits end with the test.
 */
export const launch = () => engine.launch(proxy);

/** Opens a page in a browser that keeps its profile and its cache in a directory. Returns the function that quits it. */
export const visit = (directory, url) => engine.visit(proxy, directory, url);
