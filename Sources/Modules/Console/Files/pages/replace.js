// "Replace a member" composes the command `moonctl member replace`, which knows the steps.

import { cluster } from "./cluster.js";
import { quote } from "./bytes.js";
import { moonctl } from "./command.js";
import { element } from "./dom.js";
import { hex } from "./format.js";
import { Operation } from "./operation.js";

const old = element("select", { name: "old" });
const name = element("input", { name: "name", required: true, autocomplete: "off", spellcheck: "false", placeholder: "n4" });
const url = element("input", { name: "url", type: "url", required: true, autocomplete: "off", placeholder: "https://10.0.0.5:2380" });

export const replacement = new Operation({
  title: "Replace a member",
  text: "Run this command to bring in a new member for a dead one. It says when to start the new one. The cluster keeps its quorum all the time.",
  inputs: [element("label", {}, "Old member", old), element("div", { class: "row" }, element("label", { class: "grow" }, "Name of the new one", name), element("label", { class: "grow" }, "Its peer URL", url))],
  command: () => moonctl(`member replace --peer-urls=${quote(url.value || "URL")} --yes`, [old.value ? hex(old.value) : "OLD_ID", name.value || "NAME"], cluster.endpoints()),
});

let shown = "";

export function refreshReplacement() {
  const members = cluster.members.filter((member) => member.name);
  const options = [{ id: "", text: "Choose a member" }];
  options.push(...members.map((member) => ({ id: member.ID, text: `${member.name}${cluster.reaches(member.ID) ? "" : " (not reachable)"}` })));
  const present = JSON.stringify(options);
  if (present !== shown) {
    shown = present;
    const chosen = old.value || members.find((member) => !cluster.reaches(member.ID))?.ID;
    old.replaceChildren(...options.map(({ id, text }) => element("option", { value: id }, text)));
    if (options.some(({ id }) => id === chosen)) old.value = chosen;
  }
  replacement.refresh();
}
