"""Draws SVG charts into docs/perf with matplotlib (Debian: python3-matplotlib)."""

from lib import report

try:
    import matplotlib
    from matplotlib.figure import Figure
except ImportError:
    raise SystemExit("matplotlib is missing: apt-get install python3-matplotlib") from None

COLORS = {"basalt": "#1f6091", "redis": "#d9776f", "valkey": "#e3bd6b", "memcached": "#7fb08a", "ceiling": "#8a8f98"}
SECOND_COLOR = "#8fb8d6"  # for a second configuration of a server


def color_of(server, servers):
    kinds = [name.split()[0].rstrip(",").lower() for name in servers]
    at = servers.index(server)
    return SECOND_COLOR if kinds[at] in kinds[:at] else COLORS.get(kinds[at])


def save(figure, name, path=None):
    # A fixed salt and no date: equal results give an identical file.
    with matplotlib.rc_context({"svg.hashsalt": name}):
        figure.savefig(path or report.DIRECTORY / f"{name}.svg", metadata={"Date": None})


def relative_bars(name, title, values, units):
    """Draws values[case][server] as bars relative to the first server, labelled with the value and units[case]."""
    servers = list(next(iter(values.values())))
    figure = Figure(figsize=(9, 1.3 + 0.18 * len(values) * len(servers)), layout="constrained")
    axes = figure.subplots()
    height = 0.8 / len(servers)
    for i, server in enumerate(servers):
        positions = [row - 0.4 + (i + 0.5) * height for row in range(len(values))]
        widths = [row[server] / row[servers[0]] for row in values.values()]
        bars = axes.barh(positions, widths, height, label=server, color=color_of(server, servers))
        labels = [f"{report.number(row[server])} {units[case]}" for case, row in values.items()]
        axes.bar_label(bars, labels, padding=3, fontsize=8)
    axes.set_yticks(range(len(values)), list(values))
    axes.invert_yaxis()
    axes.margins(x=0.14, y=0.02)
    axes.set_xlabel(f"Relative to {servers[0]} (lower is better)")
    axes.spines[["top", "right"]].set_visible(False)
    axes.legend(loc="lower right", bbox_to_anchor=(1, 1), ncol=len(servers), frameon=False)
    figure.suptitle(title, fontweight="bold")
    save(figure, name)


def bar_panels(name, title, values, path=None):
    """Draws one panel per case, with a bar for each values[case][label]."""
    columns = min(len(values), 4)
    rows = -(-len(values) // columns)
    figure = Figure(figsize=(11, 0.5 + 2 * rows), layout="constrained")
    panels = list(figure.subplots(rows, columns, sharey=True, squeeze=False).flat)
    for axes, (case, row) in zip(panels, values.items()):
        colors = [COLORS.get(label.split()[0].lower(), COLORS["ceiling"]) for label in row]
        axes.bar_label(axes.barh(list(row), list(row.values()), color=colors), fmt="%.3f", padding=3, fontsize=8)
        axes.set(title=case, xticks=[], xmargin=0.25)
        axes.spines[["top", "right", "bottom"]].set_visible(False)
    for axes in panels[len(values) :]:
        axes.set_visible(False)
    panels[0].invert_yaxis()
    figure.suptitle(title, fontweight="bold")
    save(figure, name, path)


def lines(name, title, x_label, y_label, series):
    """Draws one line per entry of `series`, a dict from label to a list of (x, y). The x values are categories."""
    figure = Figure(figsize=(8, 4.5), layout="constrained")
    axes = figure.subplots()
    for label, points in series.items():
        axes.plot([str(x) for x, _ in points], [y for _, y in points], marker="o", label=label)
    axes.set(title=title, xlabel=x_label, ylabel=y_label, ylim=(0, None))
    axes.grid(axis="y", alpha=0.3)
    axes.legend()
    save(figure, name)


def sorted_ratios(name, title, y_label, points, path=None):
    """Draws a thin bar from 1 to each ratio, lowest first, on a logarithmic axis. `points` is a list of (ratio, group)."""
    figure = Figure(figsize=(9, 4), layout="constrained")
    axes = figure.subplots()
    ranked = list(enumerate(sorted(points), 1))
    for group, color in zip(sorted({group for _, group in points}), (SECOND_COLOR, COLORS["basalt"])):
        ranks, ratios = zip(*((rank, ratio) for rank, (ratio, other) in ranked if other == group))
        axes.bar(ranks, [ratio - 1 for ratio in ratios], 1, bottom=1, color=color, label=group)
    axes.set(yscale="log", xlabel="Workloads, sorted", ylabel=f"{y_label}\n(lower is better)", xmargin=0.01)
    low, high = min(1, min(points)[0]) / 1.1, max(1, max(points)[0]) * 1.1
    ticks = [tick for tick in (0.001, 0.01, 0.03, 0.1, 0.2, 0.3, 0.5, 0.7, 1, 1.5, 2, 3, 5, 10) if low <= tick <= high]
    axes.set_yticks(ticks, [f"{tick:g}" for tick in ticks])
    axes.set_ylim(low, high)
    axes.minorticks_off()
    axes.axhline(1, color="black", linewidth=0.8)
    axes.grid(axis="y", alpha=0.3)
    axes.spines[["top", "right"]].set_visible(False)
    axes.legend(loc="lower right", frameon=False)
    figure.suptitle(title, fontweight="bold")
    save(figure, name, path)
