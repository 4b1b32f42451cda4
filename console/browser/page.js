// A browser with a page that watches itself: anything that it should not do is a fault of the test.

import { mkdir } from "node:fs/promises";
import { join } from "node:path";
import { chromium } from "playwright-core";

const CHROMIUM = process.env.CHROMIUM ?? "/usr/bin/chromium";

/** What keeps Chromium from asking its maker's servers, and lets it run as root. */
const QUIET = [
  "--no-sandbox", "--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking",
  "--disable-component-update", "--disable-sync",
];

export const SIZES = { wide: { width: 1280, height: 900 }, narrow: { width: 390, height: 844 } };

export function launch() {
  return chromium.launch({ executablePath: CHROMIUM, args: QUIET });
}

/** A page at that address: {page, faults}. `faults` has errors, refused loads, and requests to anybody else.
 * `prepare(page)` runs before it loads. */
export async function open(browser, url, theme = "light", size = "wide", prepare = null) {
  // The browser does not know the authority that a test has made for its broker.
  const context = await browser.newContext({ viewport: SIZES[size], colorScheme: theme, reducedMotion: "reduce", ignoreHTTPSErrors: true });
  const page = await context.newPage();
  const faults = [];
  page.on("pageerror", (error) => faults.push(`error: ${error.message}`));
  page.on("console", (message) => {
    if (message.type() === "error") faults.push(`console: ${message.text()}`);
  });
  page.on("request", (request) => {
    if (new URL(request.url()).origin !== new URL(url).origin) faults.push(`asked elsewhere: ${request.url()}`);
  });
  if (process.env.PAGE_FROM_FOLDER) await fromFolder(page);
  await prepare?.(page);
  await page.goto(url);
  return { page, faults, close: () => context.close() };
}

/** Opens a page that is closed with the test, and returns it with the locators of its dialog and its buttons. */
export async function openFor(context, browser, url, prepare = null) {
  const { page, close } = await open(browser, url, "light", "wide", prepare);
  context.after(close);
  page.setDefaultTimeout(120_000);
  return { page, dialog: page.getByRole("dialog"), button: (name) => page.getByRole("button", { name, exact: true }) };
}

/** Another tab of the same browser, which shares its connections. */
export async function openTab(page, url) {
  const tab = await page.context().newPage();
  if (process.env.PAGE_FROM_FOLDER) await fromFolder(tab);
  await tab.goto(url);
  return tab;
}

/** The CPU time of the longest task that the page runs in the next `ms` milliseconds. Other processes do not add to it. */
export async function longestTaskMs(browser, page, ms) {
  await browser.startTracing(page, { categories: ["disabled-by-default-devtools.timeline"] });
  await page.waitForTimeout(ms);
  const events = JSON.parse(String(await browser.stopTracing())).traceEvents;
  const threads = events.filter((event) => event.name === "thread_name" && event.args.name === "CrRendererMain");
  const isOfPage = (event) => threads.some((thread) => thread.pid === event.pid && thread.tid === event.tid);
  const tasks = events.filter((event) => event.name === "RunTask" && event.tdur > 0 && isOfPage(event));
  if (tasks.length === 0) throw new Error("the trace has no task with a CPU time");
  return tasks.reduce((longest, task) => Math.max(longest, task.tdur), 0) / 1000;
}

/** The page's files as they are in the folder, not as they are in the program: for whoever works on them. */
async function fromFolder(page) {
  const folder = new URL("../page/", import.meta.url).pathname;
  await page.route(/\/console\//, (route) => {
    if (!/\.\w+$/.test(route.request().url())) return route.fallback();
    return route.fulfill({ path: join(folder, new URL(route.request().url()).pathname.slice("/console/".length)) });
  });
}

/** A picture of the page in both themes and sizes, if SHOTS names a folder for them. */
export async function shots(page, name) {
  const folder = process.env.SHOTS;
  if (!folder) return;
  await mkdir(folder, { recursive: true });
  for (const theme of ["light", "dark"]) {
    for (const [size, viewport] of Object.entries(SIZES)) {
      await page.emulateMedia({ colorScheme: theme });
      await page.setViewportSize(viewport);
      await page.waitForTimeout(400);
      await page.screenshot({ path: join(folder, `${name}-${theme}-${size}.png`), fullPage: true });
    }
  }
  await page.emulateMedia({ colorScheme: "light" });
  await page.setViewportSize(SIZES.wide);
}

/** Controls and pictures that nobody can name. */
export function nameless(page) {
  return page.evaluate(() => {
    const named = (element) => {
      const label = element.labels?.[0]?.textContent ?? "";
      return (element.getAttribute("aria-label") ?? label) || element.textContent.trim() || element.title;
    };
    const all = [...document.querySelectorAll("button, a, input, select, textarea, progress, [role=img]")];
    return all.filter((element) => !named(element)).map((element) => element.outerHTML.slice(0, 120));
  });
}
