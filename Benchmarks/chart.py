#!/usr/bin/env python3
"""Draws the p99 of writes in each phase, from the files that control_plane.py writes with --json.

    Benchmarks/chart.py rows.jsonl [more.jsonl] --output control-plane.svg

Each combination of nodes, members and memory gets a panel. A bar is the median of its rows. Rows of a soak are left out.
"""

import argparse
import json
from collections import defaultdict
from pathlib import Path
from statistics import median

import matplotlib
from matplotlib.figure import Figure
from matplotlib.patches import Patch

from control_plane import GOAL_MILLISECONDS, PHASES

COLORS = {"Moonraft": "#3b6fb6", "etcd": "#9aa5b1"}
LABELS = {"api-server-start": "an API server starts", "slow-reader": "a slow reader", "killed-leader": "a killed leader"}
BAR_HEIGHT = 0.38


def read(paths):
    """Returns the p99s by setup, phase and server."""
    setups = defaultdict(lambda: defaultdict(lambda: defaultdict(list)))
    names = {name.lower(): name for name in COLORS}
    for path in paths:
        for row in map(json.loads, filter(str.strip, path.read_text().splitlines())):
            if not row.get("soak"):
                setup = row["nodes"], row["members"], row["memory"] or 0, row.get("rate_factor", 1)
                setups[setup][row["phase"]][names[row["server"].lower()]].append(row["p99"])
    return setups


def title(nodes, members, memory, rate_factor):
    parts = ["{:,} nodes".format(nodes), "1 member" if members == 1 else "%d members" % members]
    parts += ["%d MiB for each member" % memory] * bool(memory) + ["%g times the writes" % rate_factor] * (rate_factor != 1)
    return ", ".join(parts)


def draw(panel, phases):
    names = sorted(phases, key=lambda name: PHASES.index(name) if name in PHASES else len(PHASES))
    for position, name in enumerate(names):
        for offset, server in zip((-BAR_HEIGHT / 2, BAR_HEIGHT / 2), COLORS):
            if server in phases[name]:
                p99 = median(phases[name][server])
                bar = panel.barh(position + offset, p99, BAR_HEIGHT, color=COLORS[server])
                panel.bar_label(bar, [format(p99, ".1f" if p99 < 10 else ",.0f")], padding=3, fontsize=8)
    panel.set_yticks(range(len(names)), [LABELS.get(name, name) for name in names])
    panel.set_ylim(len(names) - 0.4, -0.6)
    panel.tick_params(left=False, labelbottom=True)
    panel.spines[["top", "right"]].set_visible(False)
    return panel.axvline(GOAL_MILLISECONDS, color="#d9730d", linewidth=1, linestyle="--", zorder=0, label="%d ms" % GOAL_MILLISECONDS)


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("files", nargs="+", type=Path)
    parser.add_argument("--output", required=True, type=Path, metavar="FILE.svg")
    options = parser.parse_args()
    setups = dict(sorted(read(options.files).items()))
    if not setups:
        raise SystemExit("the files have no rows of phases")
    matplotlib.rcParams.update({"svg.fonttype": "none", "svg.hashsalt": "chart", "font.size": 9})
    heights = [0.7 + 0.36 * len(phases) for phases in setups.values()]
    figure = Figure(figsize=(8, sum(heights) + 0.6), layout="constrained")
    panels = figure.subplots(len(setups), sharex=True, squeeze=False, height_ratios=heights)[:, 0]
    medians = [median(p99s) for phases in setups.values() for servers in phases.values() for p99s in servers.values()]
    panels[-1].set(xscale="log", xlabel="p99 of writes, ms (logarithmic; shorter is better)",
                   xlim=(1 if min(medians) > 1.2 else 0.1, 3 * max(*medians, GOAL_MILLISECONDS)))
    panels[-1].xaxis.set_major_formatter("{x:,g}")
    panels[-1].minorticks_off()
    for panel, (setup, phases) in zip(panels, setups.items()):
        panel.set_title(title(*setup), loc="left", fontweight="bold", fontsize=10)
        goal = draw(panel, phases)
    figure.legend(handles=[*(Patch(color=color, label=server) for server, color in COLORS.items()), goal],
                  loc="outside upper right", ncols=3, frameon=False)
    figure.savefig(options.output, metadata={"Date": None})


if __name__ == "__main__":
    main()
