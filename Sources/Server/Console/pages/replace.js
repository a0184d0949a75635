// "Replace a member": the steps of `moonctl member replace`, one at a time.
//
// Like the command it stores nothing. The next step follows from the list of members, so one can go on after any
// interruption, here or with the command.

import { call } from "./gateway.js";
import { cluster } from "./cluster.js";
import { quote } from "./bytes.js";
import { moonctl } from "./command.js";
import { element, setCommand } from "./dom.js";
import { hex } from "./format.js";
import { Operation } from "./operation.js";

const old = element("select", { name: "old" });
const name = element("input", { name: "name", required: true, autocomplete: "off", spellcheck: "false", placeholder: "n4" });
const url = element("input", { name: "url", type: "url", required: true, autocomplete: "off", placeholder: "http://10.0.0.5:2380" });
const list = element("ol", { class: "steps" });
/** The old member stays in the list after its removal, until the replacement is complete. */
let removed;

function newcomer() {
  return cluster.members.find((member) => member.ID !== old.value && (member.peerURLs ?? []).includes(url.value));
}

function steps() {
  const gone = cluster.member(old.value);
  // Two members cannot have the same address, so the old one must go first then.
  const goesFirst = removed === old.value || (gone?.peerURLs ?? []).includes(url.value);
  return goesFirst ? ["remove", "add", "start", "promote"] : ["add", "start", "promote", "remove"];
}

function nextStep() {
  const isThere = cluster.member(old.value) !== undefined;
  if (steps()[0] === "remove" && isThere) return "remove";
  const member = newcomer();
  if (!member) return "add";
  if (!member.name) return "start";
  if (member.isLearner) return "promote";
  return isThere ? "remove" : undefined;
}

function commandOf(step) {
  const id = newcomer() ? hex(newcomer().ID) : "NEW_ID";
  switch (step) {
    case "add":
      return `moonctl member add ${quote(name.value || "NAME")} --learner --peer-urls=${quote(url.value || "URL")}`;
    case "promote":
      return `moonctl member promote ${id}`;
    case "remove":
      return `moonctl member remove ${old.value ? hex(old.value) : "OLD_ID"}`;
  }
}

function textOf(step) {
  // The list must have every member that the cluster has at that moment.
  const others = cluster.members.filter((member) => member.name && member !== newcomer() && !(steps()[0] === "remove" && member.ID === old.value));
  const initial = [...others, { name: name.value || "NAME", peerURLs: [url.value || "URL"] }].flatMap((member) => (member.peerURLs ?? []).map((each) => `${member.name}=${each}`));
  switch (step) {
    case "add":
      return "Add the new member as a learner.";
    case "start": {
      const flags = element("code", {});
      setCommand(flags, `--name=${name.value || "NAME"} --initial-cluster-state=existing --initial-cluster=${initial.join(",")}`);
      return ["Start it with an empty data directory and with ", flags];
    }
    case "promote":
      return "Give it a vote once it has caught up.";
    case "remove":
      return "Remove the old member.";
  }
}

export const replacement = new Operation({
  title: "Replace a member",
  text: "Brings in a new member for a dead one, step by step. The cluster keeps its quorum all the time.",
  inputs: [element("label", {}, "Old member", old), element("div", { class: "row" }, element("label", { class: "grow" }, "Name of the new one", name), element("label", { class: "grow" }, "Its peer URL", url)), list],
  action: "Do the next step",
  command: () => moonctl(`member replace --peer-urls=${quote(url.value || "URL")} --yes`, [old.value ? hex(old.value) : "OLD_ID", name.value || "NAME"], cluster.endpoints()),
  problem() {
    if (!old.value || !name.value || !url.value) return "Choose the old member, and enter a name and a peer URL.";
    const step = nextStep();
    if (!step) return "All steps are done.";
    return step === "start" ? "Start the new member now. The next step follows when it has joined." : "";
  },
  choice: () => ({ step: nextStep(), leaving: old.value, joining: newcomer()?.ID, address: url.value }),
  warning: ({ step }) => `${textOf(step)} This step alone is: ${commandOf(step)}`,
  async run({ step, leaving, joining, address }) {
    await cluster.read();
    if (nextStep() !== step) return "Nothing was done, because the members have changed. Look at the next step again.";
    if (step === "add") await call("cluster/member/add", { peerURLs: [address], isLearner: true });
    if (step === "promote") await call("cluster/member/promote", { ID: joining });
    if (step === "remove") {
      await call("cluster/member/remove", { ID: leaving });
      removed = leaving;
    }
    await cluster.read();
    return { add: "The learner is added.", promote: "The new member has a vote.", remove: "The old member is removed." }[step];
  },
});

replacement.form.addEventListener("input", refreshReplacement);

let shown = "";

export function refreshReplacement() {
  const members = cluster.members.filter((member) => member.name);
  const options = [{ id: "", text: "Choose a member" }];
  options.push(...members.map((member) => ({ id: member.ID, text: `${member.name}${cluster.reaches(member.ID) ? "" : " (not reachable)"}` })));
  if (removed && !cluster.member(removed) && nextStep()) options.push({ id: removed, text: `${hex(removed)} (removed)` });
  const present = JSON.stringify(options);
  if (present !== shown) {
    shown = present;
    const chosen = old.value || members.find((member) => !cluster.reaches(member.ID))?.ID;
    old.replaceChildren(...options.map(({ id, text }) => element("option", { value: id }, text)));
    if (options.some(({ id }) => id === chosen)) old.value = chosen;
  }
  replacement.refresh();
  const next = nextStep();
  const all = steps();
  const position = next ? all.indexOf(next) : all.length;
  list.replaceChildren(...all.map((step, index) => element("li", { class: index < position && "done" }, index < position && "Done: ", textOf(step))));
}
