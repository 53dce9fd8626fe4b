"""Draws SVG charts into docs/perf with matplotlib (Debian: python3-matplotlib)."""

from lib import report

try:
    import matplotlib
    from matplotlib.figure import Figure
except ImportError:
    raise SystemExit("matplotlib is missing: apt-get install python3-matplotlib") from None

COLORS = {"basalt": "#1f6091", "redis": "#d9776f", "valkey": "#e3bd6b", "ceiling": "#8a8f98"}


def save(figure, name):
    # A fixed salt and no date: equal results give an identical file.
    with matplotlib.rc_context({"svg.hashsalt": name}):
        figure.savefig(report.DIRECTORY / f"{name}.svg", metadata={"Date": None})


def relative_bars(name, title, values, units):
    """Draws values[case][server] as bars relative to the first server, labelled with the value and units[case]."""
    servers = list(next(iter(values.values())))
    figure = Figure(figsize=(9, 1.3 + 0.22 * len(values) * len(servers)), layout="constrained")
    axes = figure.subplots()
    height = 0.8 / len(servers)
    for i, server in enumerate(servers):
        positions = [row - 0.4 + (i + 0.5) * height for row in range(len(values))]
        widths = [row[server] / row[servers[0]] for row in values.values()]
        bars = axes.barh(positions, widths, height, label=server, color=COLORS.get(server.split()[0].lower()))
        labels = [f"{report.number(row[server])} {units[case]}" for case, row in values.items()]
        axes.bar_label(bars, labels, padding=3, fontsize=8)
    axes.set_yticks(range(len(values)), list(values))
    axes.invert_yaxis()
    axes.margins(x=0.14, y=0.02)
    axes.set_xlabel(f"Relative to {servers[0]} (lower is better)")
    axes.spines[["top", "right"]].set_visible(False)
    axes.legend(loc="lower left", bbox_to_anchor=(0, 1), ncol=len(servers), frameon=False)
    figure.suptitle(title, fontweight="bold")
    save(figure, name)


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
