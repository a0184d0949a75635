// Starts the console: login, streams, and the change between views.

import { call, session, Stream, userOf } from "./gateway.js";
import { connectionFlags } from "./command.js";
import { cluster } from "./cluster.js";
import { diagnosis } from "./diagnosis.js";
import { byID, element, fill, setText } from "./dom.js";
import { seconds } from "./format.js";
import { showMembers, showOverview } from "./overview.js";
import { refuseActivity, showActivity } from "./activity.js";
import { forgetAudit, openAudit } from "./audit.js";
import { forgetClients, openClients } from "./clients.js";
import { closeKey } from "./key.js";
import { forgetKeys, openKeys } from "./keys.js";
import { showLoad } from "./load.js";
import { showOperations } from "./operations.js";
import { forgetPlugins, openPlugins } from "./plugins.js";
import { openUndo } from "./undo.js";
import { forgetUsage, openUsage } from "./usage.js";
import { forgetUsers, openUsers } from "./users.js";
import { viewer } from "./viewer.js";

/** What opens each view. The streams keep the others up to date. */
const openers = { overview: showOverview, load: showLoad, clients: openClients, keys: openKeys, usage: openUsage, activity() {}, plugins: openPlugins, audit: openAudit, users: openUsers, operations: openOperations };
const views = Object.keys(openers);
/** These show the diagnosis, so they also work without a quorum. */
const diagnosisViews = ["overview", "load"];
const proxyRejected = "The cluster does not accept the token that the proxy sends. Reload the page; the member's log says why.";
/** The user whose data the views hold. Its text in an editor survives the end of its session. */
let lastUser;
let connection = "connecting";
let isOpenToAll = false;
/** Why the server ended the connection for good. */
let refusal = "";

const figures = new Stream("console/figures", () => ({}), {
  message(now) {
    const hasSwitched = now.read_only !== cluster.figures?.read_only && Boolean(now.read_only) !== viewer.isReadOnly;
    // The first attempt may have met a member that was not ready.
    if (viewer.isUnknown || hasSwitched) loadViewer().then(followDiagnosis);
    cluster.take(now);
    showOverview();
    showOperations();
    showState();
  },
  state(state, error) {
    connection = state;
    refusal = state === "refused" ? error.message : "";
    showState();
  },
});

const activity = new Stream("console/activity", () => ({}), {
  message: showActivity,
  state(state, error) {
    if (state !== "refused") return;
    refuseActivity(error.isForbidden && session.user ? viewer.notice : error.message);
  },
});

diagnosis.onChange = () => {
  showOverview();
  showLoad();
  if (!session.emergency) return;
  connection = diagnosis.problem ? "lost" : "open";
  showState();
};

diagnosis.onEmergencyEnd = () => leave("The cluster has a quorum again. Please sign in as usual.");

/** Polls only while a view shows the result. */
function followDiagnosis() {
  if (diagnosisViews.some((view) => !byID(view).hidden) && (viewer.isAdministrator || session.emergency)) diagnosis.start();
  else diagnosis.stop();
}

cluster.onMembers = () => {
  showMembers();
  showOperations(true);
  showState();
};

cluster.onProblem = (error) => {
  if (cluster.members.length === 0) fill(byID("members").tBodies[0], [], error.message);
};

// MARK: The state above all views

function showState() {
  const state = byID("connection");
  const texts = { connecting: "Connecting", open: "Live", lost: "Connection lost, trying again", refused: "Not connected" };
  setText(state, texts[connection]);
  state.className = `connection ${{ open: "good", lost: "bad", refused: "bad" }[connection] ?? ""}`;
  if (connection === "open" && cluster.figures) showAlerts(problems());
  else if (connection === "open" && session.emergency) showAlerts([{ level: "bad", text: "You have signed in without a quorum. You see diagnostics, but no keys, and can change nothing." }]);
  else if (refusal) showAlerts([{ level: "bad", text: refusal }]);
  else if (connection === "lost") showAlerts([{ level: "bad", text: "This member does not respond. The page shows what was true before." }]);
  const own = diagnosis.latest?.members.find((member) => member.ID === diagnosis.latest.header.member_id)?.name;
  const name = (session.emergency ? own : cluster.own && cluster.members.length && cluster.name(cluster.own)) || "";
  setText(byID("where"), name);
  document.title = name ? `${name} · Moonraft` : "Moonraft";
}

function problems() {
  const found = [];
  const add = (level, text) => found.push({ level, text });
  if (!cluster.leader) add("bad", "This member knows no leader. Nobody can write until a majority of the members is connected.");
  if (cluster.figures.read_only) add("warn", "This cluster is a read-only copy of etcd, and may be behind it. Make changes in etcd.");
  for (const alarm of cluster.figures.alarms ?? []) {
    const who = cluster.name(alarm.memberID);
    if (alarm.alarm === "NOSPACE") add("bad", `The database of ${who} is full. Writes that add data are rejected: see Usage, compact, then disarm the alarm.`);
    else add("bad", `The data of ${who} differs from the others'. All writes are rejected: replace the member, then disarm the alarm.`);
  }
  const added = cluster.figures.figures ?? {};
  const [failing, late, age] = [Number(added.backup_failing), Number(added.backup_late), added.backup_age_seconds];
  if (failing || late) {
    const newest = age === undefined ? "Nothing can be restored." : `The newest restorable point is ${seconds(age)} old.`;
    add("bad", `${failing ? `The backups of ${cluster.name(cluster.own)} fail; its log says why.` : "The backups are late."} ${newest}`);
  }
  const away = cluster.members.filter((member) => member.name && !cluster.reaches(member.ID)).map((member) => member.name);
  if (away.length) add("warn", `${cluster.name(cluster.own)} cannot reach ${away.join(" and ")}.`);
  return found;
}

let shownAlerts = "";

/** Leaves the region alone if nothing has changed, because screen readers announce every change. */
function showAlerts(found) {
  const key = JSON.stringify(found);
  if (key === shownAlerts) return;
  shownAlerts = key;
  byID("alerts").replaceChildren(...found.map(({ level, text }) => element("p", { class: level }, text)));
}

// MARK: Views

function openOperations() {
  showOperations();
  openUndo();
}

function showView() {
  if (byID("navigation").hidden) return;
  const wanted = location.hash.slice(1).split("/")[0];
  // A user with a part of the keys has come for these.
  const first = session.emergency || viewer.mayReadAll(new Uint8Array()) || viewer.readable.length === 0 ? "overview" : "keys";
  const offered = session.emergency ? diagnosisViews : views;
  const view = offered.includes(wanted) ? wanted : first;
  const isChange = byID(view).hidden;
  for (const each of views) {
    byID(each).hidden = each !== view;
    const link = document.querySelector(`header nav a[href="#${each}"]`);
    link.hidden = !offered.includes(each);
    if (each === view) link.setAttribute("aria-current", "page");
    else link.removeAttribute("aria-current");
  }
  if (isChange) scrollTo(0, 0);
  openers[view]();
  followDiagnosis();
}

byID("tls-flags").value = connectionFlags.text;
byID("tls-flags").addEventListener("change", (event) => {
  connectionFlags.text = event.target.value.trim();
  showView();
});

// MARK: Login

async function loadViewer() {
  viewer.isUnknown = false;
  await viewer.load().catch((error) => (viewer.isUnknown = error.isTransient));
  if (viewer.isAdministrator) activity.start();
  else refuseActivity(viewer.notice);
}

function forget() {
  for (const each of [forgetClients, forgetKeys, forgetUsage, forgetPlugins, forgetAudit, forgetUsers]) each();
  refuseActivity("Loading…");
}

async function enter() {
  if (session.user !== lastUser) forget();
  lastUser = session.user;
  byID("login").hidden = true;
  if (session.emergency) refuseActivity("Not shown without a quorum.");
  else await loadViewer();
  // The session may have ended.
  if (!byID("login").hidden) return;
  byID("navigation").hidden = false;
  byID("tls").hidden = location.protocol !== "https:";
  setText(byID("user"), session.user ?? "");
  setText(byID("sign"), session.user ? "Sign out" : "Sign in");
  byID("sign").hidden = session.source === "proxy";
  if (!session.emergency) figures.start();
  showView();
}

function leave(text = "") {
  figures.stop();
  activity.stop();
  byID("confirm").close();
  session.end();
  connection = "connecting";
  Object.assign(cluster, { figures: undefined, members: [], signature: "" });
  diagnosis.forget();
  closeKey();
  showAlerts([]);
  setText(byID("connection"), "");
  setText(byID("where"), "");
  setText(byID("user"), "");
  byID("sign").hidden = true;
  byID("navigation").hidden = byID("tls").hidden = true;
  for (const view of views) byID(view).hidden = true;
  byID("login").hidden = false;
  byID("back").hidden = !isOpenToAll;
  setText(document.querySelector("#login-form .problem"), text);
  setText(document.querySelector("#token-form .problem"), "");
  byID("login-form").elements.user.focus();
}

session.onExpired = () => {
  if (!byID("login").hidden) return;
  if (session.source === "proxy") leave(proxyRejected);
  else leave(session.user ? "The session has ended. Please sign in again." : "");
};

byID("sign").addEventListener("click", () => {
  forget();
  leave();
  history.replaceState(null, "", location.pathname);
});
// A jump to the content must not change the address, which names the view.
document.querySelector(".skip").addEventListener("click", (event) => {
  event.preventDefault();
  byID("content").focus();
});
byID("back").addEventListener("click", () => enter());

async function signIn(name, password) {
  try {
    return { token: (await call("auth/authenticate", { name, password })).token };
  } catch (error) {
    // The codes of a timeout and of a missing leader.
    if (![4, 14].includes(error.code)) throw error;
    const response = await call("inspection/emergency-diagnose", { name, password }).catch((failure) => {
      if (failure.isForbidden) throw new Error("The cluster has no quorum, so only an administrator can sign in.");
      throw failure.isQuorumBack ? error : failure;
    });
    return { emergency: response.session };
  }
}

async function checkToken(token) {
  // The characters that the name of a WebSocket's protocol may have.
  if (!/^[\w!#$%&'*+.^`|~-]+$/.test(token)) throw new Error("A browser cannot send this token. Enter it as the password of any name.");
  const user = await userOf(token).catch((error) => {
    if (!error.needsLogin) throw error;
  });
  if (!user) throw new Error("The cluster does not accept this token; the member's log says why.");
  return user;
}

/** `begin` gets the fields of the form, and begins a session. The field named `secret` gets the focus if it fails. */
function handleLogin(form, secret, begin) {
  const problem = form.querySelector(".problem");
  const button = form.querySelector("button");
  form.addEventListener("submit", async (event) => {
    event.preventDefault();
    problem.textContent = "";
    button.disabled = true;
    try {
      await begin(Object.fromEntries(new FormData(form)));
      form.reset();
      enter();
    } catch (error) {
      problem.textContent = error.message;
      form.elements[secret].focus();
    } finally {
      button.disabled = false;
    }
  });
}

handleLogin(byID("login-form"), "password", async ({ user, password }) => session.begin(user, await signIn(user, password)));
handleLogin(byID("token-form"), "token", async (fields) => {
  const token = fields.token.trim().replace(/^Bearer\s+/, "");
  session.begin(await checkToken(token), { token, source: "pasted" });
});

/** A page cannot see the headers that a proxy adds to its requests, so the member says whether they have a token. */
async function followProxy() {
  const hasToken = await fetch("has-token").then((response) => response.json()).catch(() => false);
  if (hasToken === true) session.begin(await userOf(), { source: "proxy" });
  else if (session.source === "proxy") session.end();
}

// MARK: Start

/** Small screens show table rows as blocks, which takes away the roles that tables have by themselves. */
function prepareTables() {
  for (const table of document.querySelectorAll("table")) {
    table.setAttribute("role", "table");
    table.querySelector("thead").setAttribute("role", "rowgroup");
    table.querySelector("tbody").setAttribute("role", "rowgroup");
    table.querySelector("thead tr").setAttribute("role", "row");
    for (const header of table.querySelectorAll("thead th")) header.setAttribute("role", "columnheader");
    fill(table.tBodies[0], [], "Loading…");
  }
}

async function start() {
  prepareTables();
  addEventListener("hashchange", showView);
  if (session.emergency) return enter();
  try {
    await followProxy();
  } catch (error) {
    return leave(error.needsLogin ? proxyRejected : error.message);
  }
  if (session.source === "proxy") return enter();
  try {
    const status = await call("auth/status");
    // Plugins can ask for a user, too, so there is a way to sign in anyway.
    isOpenToAll = !status.enabled;
    if (status.enabled && !session.token) return leave();
  } catch (error) {
    if (error.needsLogin) return;
    // A plugin denies even this call to callers without a name.
    if (error.isForbidden && !session.token) return leave();
    // Without a quorum, it takes a call that needs no leader to learn whether this member wants a login.
    const needsLogin = await call("console/viewer").then(() => false, (failure) => failure.isForbidden || failure.needsLogin || failure.isTransient);
    if (needsLogin && error.code !== 0 && !session.token) return leave();
    // The streams try again by themselves.
  }
  enter();
}

start();
