// Drives the console in Chromium as a person would, by what is on the page.
// node browser.js SCENARIO URL PASSWORD CHROMIUM [DIRECTORY FOR PICTURES]
"use strict";

const assert = require("node:assert");
const http = require("node:http");
const path = require("node:path");
const readline = require("node:readline");
const axe = require("axe-core");
const { chromium } = require("playwright-core");

const [scenario, url, password, executablePath, pictures] = process.argv.slice(2);
const answers = readline.createInterface({ input: process.stdin })[Symbol.asyncIterator]();

/** @typedef {import("playwright-core").Page} Page */
/** @typedef {import("playwright-core").Locator} Locator */

const LAPTOP = { width: 1200, height: 720 };
const PHONE = { width: 375, height: 720 };

/** The round trip of a slow link, ms. */
const LATENCY = 300;

/** The most presses of Tab to reach anything on a page with few jobs. */
const TABS_MAX = 40;

/** How long a search or a change of all jobs may take, ms. */
const LONG = 600_000;

/** @type {(page: Page, name: string | RegExp) => Locator} */
const link = (page, name) => page.getByRole("link", { name }).first();

/** @type {(page: Page, name: string) => Locator} */
const button = (page, name) => page.getByRole("button", { name }).first();

/** @type {(page: Page) => Locator} */
const firstRow = (page) => page.getByRole("rowheader").getByRole("link").first();

/**
 * Tells the test something, and waits until it has done its part.
 * @param {string} line
 */
async function tell(line) {
  console.log(line);
  await answers.next();
}

/** @param {Page} page */
async function logIn(page) {
  await page.goto(url);
  await page.getByLabel("Your name").fill("operator");
  await page.getByLabel("Password").fill(password);
  await page.keyboard.press("Enter");
  await page.getByRole("navigation", { name: "Pages" }).waitFor();
}

/**
 * Goes to something by Tab, and presses a key there.
 * @param {Locator} target
 * @param {string} key
 */
async function reach(target, key) {
  for (let tabs = 0; !(await target.evaluate((it) => it === document.activeElement)); tabs++) {
    assert(tabs < TABS_MAX, `no key leads to ${target}`);
    await target.page().keyboard.press("Tab");
  }
  await target.press(key);
}

/**
 * Holds a page against the rules of accessibility, light on a laptop and dark on a phone.
 * @param {Page} page
 * @param {string} name
 */
async function inspect(page, name) {
  await page.waitForLoadState();
  await page.mouse.move(0, 0);
  await page.evaluate(axe.source);
  for (const [size, colorScheme, file] of [[PHONE, "dark", `${name}-phone`], [LAPTOP, "light", name]]) {
    await page.setViewportSize(size);
    await page.emulateMedia({ colorScheme });
    if (pictures) await page.screenshot({ path: path.join(pictures, `${file}.png`) });
    const { violations } = await page.evaluate("axe.run()");
    assert.deepStrictEqual(violations.map((it) => `${file}: ${it.help}: ${it.nodes[0].html}`), []);
    assert(await page.evaluate("document.documentElement.scrollWidth") <= size.width, `${file} is too wide`);
  }
}

/**
 * Clicks, and prints how long it takes until something is seen.
 * @param {string} what
 * @param {Locator} clicked
 * @param {Locator} seen
 * @param {number} [timeout]
 */
async function timed(what, clicked, seen, timeout) {
  const began = performance.now();
  await clicked.click();
  await seen.waitFor({ timeout });
  console.error(`| ${what} | ${((performance.now() - began) / 1000).toFixed(1)} s |`);
}

/**
 * Clicks again while the first request is still under way, and checks that both were sent.
 * @param {Locator} target
 */
async function clickTwice(target) {
  const page = target.page();
  await page.waitForLoadState();
  let posts = 0;
  const count = (request) => (posts += request.method() === "POST");
  page.on("request", count);
  await target.evaluate((it, pause) => {
    setTimeout(() => it.click(), pause);
    it.click();
  }, LATENCY / 2);
  await page.waitForEvent("load");
  page.off("request", count);
  assert.strictEqual(posts, 2);
}

/** @type {Record<string, (page: Page) => Promise<void>>} */
const scenarios = {
  /** A job that fails again and again is found, read, mended and put back. */
  async mend(page) {
    await logIn(page);
    await link(page, /^Tubes$/).click();
    await link(page, "billing").click();
    await page.getByRole("heading", { name: "Rules" }).click();
    await page.getByLabel("Max failures").fill("3");
    await button(page, "Save rules").click();
    await page.getByText("max_failures=3").waitFor();
    await tell("let workers crash");
    await link(page, "Overview").click();
    const trouble = page.getByRole("listitem").filter({ hasText: "1 job buried in 1 tube" });
    await trouble.getByRole("link", { name: "billing" }).click();
    await firstRow(page).click();
    await page.getByText('"amount": "12,50"').waitFor();
    await link(page, "Edit").click();
    const body = page.getByRole("textbox", { name: "Body" });
    const text = await body.inputValue();
    assert(text.includes("</textarea><script>"), text);
    await body.fill(text.replace('"12,50"', "12.50"));
    await button(page, "Save and kick").click();
    await page.getByText("replacing job").waitFor();
  },

  /** Without a mouse, a job is deleted and brought back. */
  async undo(page) {
    await logIn(page);
    await reach(link(page, "Search"), "Enter");
    await reach(page.getByLabel("Body contains"), "End");
    await page.keyboard.type("<script>\n");
    await reach(link(page, "$(alert(1))"), "Enter");
    await page.getByRole("heading", { name: "$(alert(1))" }).waitFor();
    await reach(page.getByRole("checkbox", { name: /^Job/ }), "Space");
    await reach(page.getByRole("form", { name: "Jobs" }).getByText("Delete"), "Enter");
    await page.getByText("The jobs are moved to a trash").waitFor();
    await reach(button(page, "Delete"), "Enter");
    await page.getByText("Done: 1 job").waitFor();
    await tell("deleted");
    await reach(link(page, "Undo"), "Enter");
    await reach(button(page, "Move"), "Enter");
    await page.getByText("Done: 1 job").waitFor();
    await reach(link(page, /^Log$/), "Enter");
    await page.getByText("delete job").waitFor();
  },

  /** Over a slow link, each button is clicked twice. A value is wrong, and the session ends while a form is open. */
  async impatient(page) {
    const network = await page.context().newCDPSession(page);
    await network.send("Network.enable");
    await network.send("Network.emulateNetworkConditions", { offline: false, latency: LATENCY, downloadThroughput: -1, uploadThroughput: -1 });
    await logIn(page);
    await page.goto(url + "put?tube=mail");
    await page.getByRole("textbox", { name: "Body" }).fill("hello");
    await clickTwice(button(page, "Put"));
    await page.getByText("Done: 1 job.").waitFor();
    await page.goto(url + "act?do=copy&tube=mail&to=copies");
    await clickTwice(button(page, "Copy"));
    await page.getByText("Done: 1 job.").waitFor();
    await link(page, /^Back$/).click();
    await link(page, "Clear").click();
    await page.getByRole("heading", { name: "Delete 1 job from mail?" }).waitFor();
    await tell("asked");
    await clickTwice(button(page, "Delete"));
    await page.getByText("Done: 1 job.").waitFor();
    await tell("cleared");
    await link(page, "Undo").click();
    await clickTwice(button(page, "Move"));
    await page.getByText("Done: 1 job.").waitFor();
    await link(page, /^Back$/).click();
    await page.getByRole("heading", { name: "Rules" }).click();
    await page.getByLabel("Max jobs").fill("900");
    await page.getByLabel("Max failures").fill("three");
    await button(page, "Save rules").click();
    await page.locator("label").filter({ hasText: "Max failures" }).getByRole("alert").waitFor();
    await inspect(page, "refused-rules");
    await page.getByLabel("Max failures").fill("3");
    await page.context().clearCookies();
    await button(page, "Save rules").click();
    await page.getByText("Your session has ended").waitFor();
    await inspect(page, "ended");
    await logIn(await page.context().newPage());
    await button(page, "Show the form again").click();
    await page.getByText("from an earlier session").waitFor();
    await clickTwice(button(page, "Save rules"));
    await page.getByText("max_jobs=900").waitFor();
    await link(page, /^Log$/).click();
    await page.getByRole("heading", { name: "Audit log" }).waitFor();
    assert.strictEqual(await page.getByRole("rowheader").count(), 5);
    await page.setViewportSize(PHONE);
    assert(await page.locator(".table").evaluate((it) => it.scrollWidth <= it.clientWidth), "the log fits a phone");
  },

  /** The leader is killed while a page is open, and then this member. */
  async kill(page) {
    await logIn(page);
    await page.getByText("No problems detected.").waitFor();
    await tell("kill another");
    await page.getByText(/Member .* is unreachable|cannot reach member/).first().waitFor();
    await link(page, "Members").click();
    await page.getByText("dead", { exact: true }).waitFor();
    await tell("kill this");
    await page.getByText("This server is unreachable.").waitFor();
    assert(await page.getByRole("heading", { name: "Members" }).isVisible());
  },

  /** Each page, of a queue whose tube `billing` has a buried job with an amount. */
  async tour(page) {
    const visit = async (/** @type {string} */ name, /** @type {Locator} */ way) => {
      await way.click();
      await inspect(page, name);
    };
    await page.goto(url);
    await inspect(page, "login");
    await logIn(page);
    await visit("overview", button(page, "Live"));
    await visit("workers", link(page, "Workers"));
    await visit("members", link(page, "Members"));
    await visit("buried", link(page, /^Failed$/));
    await link(page, "Search").click();
    await page.getByLabel("Body contains").fill("amount");
    await visit("search", button(page, "Search"));
    await visit("tubes", link(page, /^Tubes$/));
    await visit("tube", link(page, "billing"));
    await page.getByRole("heading", { name: "Rules" }).click();
    await page.getByLabel("Apply to").fill("bill*");
    await page.getByLabel("Max jobs").fill("9");
    await visit("rules", button(page, "Save rules"));
    assert.deepStrictEqual(await page.getByRole("term").allInnerTexts(), ["Max jobs"]);
    await button(page, "Save rules").click();
    await page.getByText("(from bill*)").waitFor();
    await visit("pause", link(page, "Pause"));
    await link(page, "Cancel").click();
    await visit("job", firstRow(page));
    await visit("mend", link(page, "Edit"));
    await link(page, "Cancel").click();
    await visit("question", button(page, "Delete"));
    await button(page, "Delete").click();
    await visit("change", page.getByText("Done: "));
    await visit("log", link(page, /^Log$/));
    const markup = `"><img src=x onerror=alert(1)>${"w".repeat(200)}`;
    await link(page, /^Tubes$/).click();
    await page.getByRole("textbox", { name: "Name" }).fill(markup);
    await visit("refusal", button(page, "Show"));
    assert((await page.getByRole("alert").innerText()).includes(markup));
  },

  /** Laravel's jobs in `mail.send` and Symfony's in `video.encode` have crashed their workers, two of each. */
  async retry(page) {
    await logIn(page);
    await link(page, /^Failed$/).click();
    await inspect(page, "failed");
    const rows = (/** @type {string} */ name) => page.getByRole("table", { name }).getByRole("row");
    for (const tube of ["mail.send", "video.encode"]) {
      const group = await rows("Groups").filter({ hasText: tube }).innerText();
      assert.match(group, /worker disconnected\s+failed\s+2\s/);
      const jobs = await rows("Jobs").filter({ hasText: tube }).allInnerTexts();
      assert.strictEqual(jobs.length, 2);
      for (const job of jobs) assert.match(job, /\tSendMail name: "broken-\d"\t.*ago\s+3\s+127\.0\.0\.1:/s);
    }
    await rows("Jobs").getByRole("rowheader").getByRole("link").first().click();
    await page.getByText("after 3 attempts").waitFor();
    await inspect(page, "failed-job");
    await link(page, /^failed$/).click();
    await page.getByTitle("App\\Message\\SendMail").first().waitFor();
    await inspect(page, "dead-letters");
    await link(page, "Schedules").click();
    await button(page, "Run now").waitFor();
    await inspect(page, "schedules");
    await tell("fix the cause");
    await link(page, /^Failed$/).click();
    await link(page, "Retry all 4").click();
    await inspect(page, "retry");
    await button(page, "Retry all 4").click();
    await page.getByText("Done: 4 jobs").waitFor();
    await link(page, "Back").click();
    await page.getByText("No job is buried or in a dead-letter tube.").waitFor();
  },

  /** The pool `orders` has two tubes, each with a buried job of the class `Ship`. */
  async pool(page) {
    await logIn(page);
    await link(page, /^Tubes$/).click();
    await link(page, "pool of 2 tubes").click();
    await link(page, "orders.a").waitFor();
    await inspect(page, "open-pool");
    await link(page, /^orders$/).click();
    await inspect(page, "pool");
    await page.setViewportSize(PHONE);
    await link(page, "orders.a").click();
    await page.getByText("Ship", { exact: true }).waitFor();
    await link(page, "Members").click();
    await page.getByRole("columnheader", { name: "Member address" }).waitFor();
    await link(page, /^Failed$/).click();
    await page.getByLabel("Job 1").check();
    await button(page, "Delete selected").click();
    await page.getByText("The jobs are moved to a trash").waitFor();
    assert(!page.url().includes("token"), page.url());
    await button(page, "Delete").click();
    await link(page, /^Back$/).click();
    await page.getByLabel("Job 2").check();
    await button(page, "Retry selected").click();
    await link(page, /^Back$/).click();
    await page.getByText("No job is buried or in a dead-letter tube.").waitFor();
  },

  /** A worker has deleted jobs 1 and 2. The class of job 2 is markup, and so is the version of an agent. */
  async finished(page) {
    await logIn(page);
    await page.getByRole("listitem").filter({ hasText: "Member 1 started" }).waitFor();
    await link(page, "Finished").click();
    await page.getByText("</code><img src=x onerror=alert(1)>").waitFor();
    await inspect(page, "finished");
    await firstRow(page).click();
    await page.getByText(/Job 2 was deleted .* by 127\.0\.0\.1:\d+, after waiting .* at its first attempt/).waitFor();
    await page.getByText("</code><img src=x onerror=alert(1)>").waitFor();
    await inspect(page, "record");
    await link(page, "Finished").click();
    await page.getByLabel("Class contains").fill("sendmail");
    await button(page, "Search").click();
    await page.waitForURL(/sendmail/);
    assert.deepStrictEqual(await page.getByRole("rowheader").allInnerTexts(), ["1"]);
    await page.getByLabel("Or job ID").fill("3");
    await button(page, "Search").click();
    await page.getByText("never issued").waitFor();
    await link(page, "Clients").click();
    await page.getByRole("cell", { name: "<script>alert(1)</script>" }).waitFor();
    await inspect(page, "clients");
  },

  /** Many tubes, one of which, `mail`, has half of all jobs. The last of all jobs has a script. */
  async large(page) {
    await logIn(page);
    await timed("tubes", link(page, /^Tubes$/), link(page, "Next page"));
    await timed("their next page", link(page, "Next page"), link(page, "First page"));
    await timed("overview", link(page, "Overview"), page.getByText("Waits of the next jobs"));
    await link(page, "Search").click();
    await page.getByLabel("Body contains").fill("<script>");
    await timed("search of all bodies", button(page, "Search"), page.getByText(/1 job found.*Search complete/s), LONG);
    await timed("job", firstRow(page), page.getByText('"amount": "12,50"'));
    await link(page, /^Tubes$/).click();
    await timed("the large tube", link(page, "mail"), link(page, "Clear"));
    await link(page, "Clear").click();
    await timed("all its jobs to the trash", button(page, "Delete"), page.getByText("Done: "), LONG);
    // An operation of more than 100,000 jobs has no Undo.
    await page.goto(url + "tube?name=trash.mail");
    await link(page, "Move all back").click();
    await timed("and back", button(page, "Move"), page.getByText("Done: "), LONG);
  },

  /** A page of another origin sends puts to the URL, which is a client port. Each body names its way. */
  async stranger(page) {
    const site = http.createServer((_, response) => response.setHeader("content-type", "text/html").end(STRANGER));
    await new Promise((resolve) => site.listen(0, "127.0.0.1", resolve));
    await page.goto(`http://127.0.0.1:${site.address().port}/`);
    for (const way of ["fetch", "form", "beacon"]) {
      const failed = page.waitForEvent("requestfailed", (request) => request.url() === url + way);
      await page.evaluate(([way, url]) => send[way](url + way, put(way)), [way, url]);
      assert.match((await failed).failure().errorText, NO_HTTP, "the request has reached the port");
    }
    await page.evaluate((url) => send.socket(url.replace("http", "ws"), put("socket")), url);
  },
};

/** A browser sends these without asking the other side first. A WebSocket can carry text only in its handshake. */
const STRANGER = String.raw`<!doctype html><main><iframe name="hidden"></iframe>
<form method="post" enctype="text/plain" target="hidden"><textarea></textarea></form></main>
<script>
  const put = (body) => "put 0 0 60 " + body.length + "\r\n" + body + "\r\nquit\r\n";
  const send = {
    fetch: (url, body) => void fetch(url, { method: "POST", mode: "no-cors", body }).catch(() => {}),
    form(action, name) {
      const form = Object.assign(document.forms[0], { action });
      form.elements[0].name = name;
      form.submit();
    },
    beacon: (url, body) => navigator.sendBeacon(url, body),
    socket: (url, body) => new Promise((resolve) => {
      const socket = new WebSocket(url + body);
      socket.onopen = () => socket.send(body);
      socket.onclose = () => resolve();
    }),
  };
</script>`;

/** What Chromium reports if a port has read its request, and does not speak HTTP. */
const NO_HTTP = /ERR_(EMPTY_RESPONSE|INVALID_HTTP_RESPONSE|CONNECTION_RESET|CONNECTION_CLOSED)/;

/** The error that a scenario brings about. */
const EXPECTED = {
  impatient: /status of 40[03]/, kill: /ERR_CONNECTION_/, tour: /status of 400/, finished: /status of 409/, stranger: /net::ERR_|WebSocket connection/,
};

(async () => {
  const args = ["--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking",
    "--disable-component-update", "--disable-sync"];
  const browser = await chromium.launch({ executablePath, args });
  try {
    // The certificate of a proxy is from an authority of the test.
    const page = await (await browser.newContext({ viewport: LAPTOP, ignoreHTTPSErrors: true })).newPage();
    page.setDefaultTimeout(60_000);
    const faults = [];
    page.on("dialog", (dialog) => faults.push(`a dialog: ${dialog.message()}`));
    page.on("console", (message) => message.type() === "error" && faults.push(message.text()));
    page.on("pageerror", (error) => faults.push(String(error)));
    await scenarios[scenario](page).catch(async (error) => {
      console.error(page.url(), await page.locator("main").innerText());
      throw error;
    });
    assert.deepStrictEqual(faults.filter((fault) => !EXPECTED[scenario]?.test(fault)), []);
  } finally {
    await browser.close();
  }
  process.exit(0);
})().catch((error) => {
  console.error(error);
  process.exit(1);
});
