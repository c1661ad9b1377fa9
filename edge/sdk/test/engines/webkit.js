// Drives WebKitGTK by WebDriver, with the few methods of Playwright that the tests need. Playwright drives only its own build of WebKit.
import { spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync, mkdtempSync, readdirSync, rmSync } from "node:fs";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as pause } from "node:timers/promises";

function miniBrowser() {
  const within = (directory) => (existsSync(directory) ? readdirSync(directory).map((name) => join(directory, name)) : []);
  const libraries = ["/usr/libexec", ...within("/usr/lib").filter((path) => path.endsWith("-linux-gnu"))].flatMap(within);
  const found = libraries.map((path) => join(path, "MiniBrowser")).find(existsSync);
  if (!found) throw new Error("WebKitGTK's MiniBrowser is not installed: run `make system-packages`");
  return found;
}

/** Starts a program that ends with `stop`, or with this process, even if that is killed. `timeout` passes the signal on to the program's children. */
function start(program, args, options) {
  const child = spawn("setpriv", ["--pdeathsig", "TERM", "timeout", "1h", program, ...args], { stdio: "ignore", ...options });
  const exited = once(child, "exit");
  return Object.assign(child, { stop: () => (child.kill(), exited) });
}

/** MiniBrowser has no headless mode. Returns a display, and an environment that uses it and keeps all files in `home`. */
async function desktop(home) {
  const display = start("Xvfb", ["-displayfd", "1", "-nolisten", "tcp", "-noreset", "-screen", "0", "1280x800x24"], { stdio: ["ignore", "pipe", "ignore"] });
  const [number] = await once(display.stdout, "data");
  const env = {
    PATH: process.env.PATH, HOME: home, XDG_RUNTIME_DIR: home, DISPLAY: `:${parseInt(number)}`, LANG: "C.UTF-8", DBUS_SESSION_BUS_ADDRESS: "disabled:",
    NO_AT_BRIDGE: "1", GSETTINGS_BACKEND: "memory", WEBKIT_DISABLE_COMPOSITING_MODE: "1", WEBKIT_DISABLE_DMABUF_RENDERER: "1",
  };
  return { display, env };
}

/** A session of WebDriver has no profile on disk, so this browser is not driven. */
export async function visit(proxy, directory, url) {
  const { display, env } = await desktop(directory);
  const browser = start(miniBrowser(), [`--proxy=${proxy}`, "--ignore-host=127.0.0.1", "--ignore-tls-errors", url], { env });
  return async () => (await browser.stop(), display.stop());
}

export async function launch(proxy) {
  const [home, contexts] = [mkdtempSync(join(tmpdir(), "webkit-")), []];
  const { display, env } = await desktop(home);
  return {
    newContext: async () => contexts[contexts.push(await newContext(proxy, env)) - 1],
    async close() {
      await Promise.all(contexts.map((context) => context.close()));
      await display.stop();
      rmSync(home, { recursive: true, force: true, maxRetries: 10 });
    },
  };
}

/** Starts a driver, which serves one session. It cannot choose its port, so it starts again if another process was faster. */
async function startDriver(env) {
  for (let attempt = 0; attempt < 5; attempt++) {
    const probe = createServer().listen(0, "127.0.0.1");
    await once(probe, "listening");
    const { port } = probe.address();
    await once(probe.close(), "close");
    const [driver, url] = [start("WebKitWebDriver", ["--host=127.0.0.1", `--port=${port}`], { env }), `http://127.0.0.1:${port}`];
    for (; driver.exitCode === null; await pause(20)) {
      if (await fetch(`${url}/status`).then(async (response) => (await response.json()).value.ready).catch(() => false)) return { driver, url };
    }
  }
  throw new Error("WebKitWebDriver does not start: run `make system-packages`");
}

async function newContext(proxy, env) {
  const { driver, url } = await startDriver(env);
  let [base, turn, current] = [`${url}/session`, Promise.resolve()];
  async function send(path, body, method = "POST") {
    const response = await fetch(base + path, { method, body: body && JSON.stringify(body) });
    const { value } = await response.json();
    if (!response.ok) throw new Error(`WebDriver ${path}: ${value.error}: ${value.message}`);
    return value;
  }
  const alwaysMatch = {
    acceptInsecureCerts: true, timeouts: { script: 600_000, pageLoad: 600_000 },
    "webkitgtk:browserOptions": { binary: miniBrowser(), args: ["--automation", `--proxy=${proxy}`, "--ignore-host=127.0.0.1", "--ignore-host=localhost"] },
  };
  base += `/${(await send("", { capabilities: { alwaysMatch } })).sessionId}`;
  const first = (current = await send("/window", undefined, "GET")); // it stays open, or the session would end with the last page

  // A session has one current window, so commands take turns.
  function command(handle, ...request) {
    const result = turn.then(async () => {
      if (current !== handle) await send("/window", { handle: (current = handle) });
      return send(...request);
    });
    turn = result.catch(() => undefined);
    return result;
  }
  return {
    newPage: async () => pageOf(command.bind(undefined, (await command(first, "/window/new", { type: "tab" })).handle)),
    close: () => driver.stop(),
  };
}

function pageOf(command) {
  const execute = (script) => command("/execute/sync", { script, args: [] });
  let calls = 0;

  // The result is fetched in turns, so that a call which waits for another page does not block that page's commands.
  async function evaluate(run, argument) {
    const call = `window.call${calls++}`;
    const outcome = `return Promise.race([${call}, new Promise((resolve) => setTimeout(resolve, 50))])`;
    const begin = `${call} = (async () => (${run})(${JSON.stringify(argument)}))().then((value) => ({ value }), (error) => ({ error: error + "\\n" + error.stack }))`;
    // JSON would drop a field that is undefined.
    let result = await execute(`${begin}.then((all) => JSON.stringify(all, (_, value) => (value === undefined ? "(undefined)" : value))); ${outcome}`);
    while (!result) result = await execute(outcome);
    const { value, error } = revive(JSON.parse(result));
    if (error) throw new Error(error);
    return value;
  }
  const press = (keys) => command("/actions", { actions: [{ type: "key", id: "keyboard", actions: keys.flatMap((value) => [{ type: "keyDown", value }, { type: "keyUp", value }]) }] });
  return {
    evaluate,
    goto: (url) => command("/url", { url }),
    close: () => command("/window", undefined, "DELETE"),
    keyboard: { type: (text) => press([...text].map((key) => (key === "\n" ? "\uE007" : key))) },
    async waitForFunction(holds, argument) {
      while (!(await execute(`return Boolean((${holds})(${JSON.stringify(argument)}))`).catch(unlessUnloaded))) await pause(20);
    },
  };
}

function unlessUnloaded(error) {
  if (!/unload event|no such frame/.test(error.message)) throw error;
}

function revive(value) {
  if (value && typeof value === "object") for (const key of Object.keys(value)) value[key] = revive(value[key]);
  return value === "(undefined)" ? undefined : value;
}
