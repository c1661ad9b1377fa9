// Puts guides before the reference, and both before the internals, in the results of the site's search.
//
// Zensical has no setting for the weight of a page. So `make site` appends this script to the theme's search worker,
// where it stands between the page and the theme's own handler of messages. search.test.js tests both together.
(() => {
  // The types of the worker's messages.
  const SETUP = 0;
  const QUERY = 2;
  const RESULT = 3;

  const PAGE_SIZE = 10;
  const GUIDE = /\/docs\/(use|operate)\//;
  /** Pages about Ursula's implementation. */
  const LAST = /\/docs\/internals\//;

  const sendToTheme = self.onmessage;
  const sendToPage = self.postMessage.bind(self);
  /** The sections of all pages. The ID of a match is an index into this list. A location is an absolute URL. */
  let sections = [];
  let resolveResult;

  function askTheme(query, page) {
    return new Promise((resolve) => {
      resolveResult = resolve;
      sendToTheme({ data: { type: QUERY, data: { ...structuredClone(query), page } } });
    });
  }

  /** Returns a result with all matches, in the theme's order. The theme's first answer has only one page. */
  async function findAll(query) {
    const first = await askTheme(query, undefined);
    const { next, total } = first.pagination;
    if (!next) return first;
    // Only the remaining matches: the theme garbles the highlights of a match that it returns twice.
    const rest = await askTheme(query, { ...next, size: total });
    return { ...first, items: [...first.items, ...rest.items] };
  }

  /**
   * Returns the rank of a match, lowest first. A heading of the reference outranks a guide's mention in passing, so that
   * the name of a command or an error still finds its entry.
   */
  function rankOf(match, input) {
    const { location } = sections[match.id];
    if (LAST.test(location)) return 5;
    const inHeading = match.matches.some(({ field }) => field === "title");
    if (!GUIDE.test(location)) return inHeading ? 2 : 4;
    // The title of backup.md is "Back up", so the name of a guide's file counts too.
    if (location.endsWith(`/${input.trim().toLowerCase()}/`)) return 0;
    return inHeading ? 1 : 3;
  }

  async function answer(query) {
    const result = await findAll(query);
    // The sort is stable: matches of one rank keep the theme's order. The input is no text if the query only has tags.
    const input = typeof query.input === "string" ? query.input : "";
    const items = [...result.items].sort((a, b) => rankOf(a, input) - rankOf(b, input));
    const from = query.page?.from ?? 0;
    const to = from + PAGE_SIZE;
    const pagination = {
      total: items.length,
      prev: from > 0 ? { from: from - PAGE_SIZE } : undefined,
      next: to < items.length ? { from: to } : undefined,
    };
    sendToPage({ type: RESULT, data: { ...result, items: items.slice(from, to), pagination } });
  }

  self.onmessage = (event) => {
    const { type, data } = event.data;
    if (type === SETUP) sections = data.items;
    if (type === QUERY) answer(data);
    else sendToTheme(event);
  };

  self.postMessage = (message) => {
    if (message.type === RESULT) resolveResult(message.data);
    else sendToPage(message);
  };
})();
