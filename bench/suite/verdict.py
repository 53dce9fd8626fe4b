"""Judges a workload's rounds. A round is a dict from server name to results; the last server is the one under test."""

import statistics

KEY_COUNT_TOLERANCE = 0.02  # relative
HIT_RATE_TOLERANCE = 0.05  # absolute


def each(results, field, form):
    return ", ".join(f"{name} {result[field]:{form}}" for name, result in results.items())


def objection(workload, results):
    """Returns why the servers did not do the same work in this round, or an empty string."""
    errors = {}
    for name, result in results.items():
        if "error" in result:
            errors.setdefault(result["error"], []).append(name)
    if errors:
        return "; ".join(f"{', '.join(names)}: {error}" for error, names in errors.items())
    counts = [result["keys"] for result in results.values()]
    is_evicting = "maxmemory" in dict(workload.data.settings)  # a server then keeps as many keys as fit
    if not is_evicting and min(counts) < max(counts) * (1 - KEY_COUNT_TOLERANCE):
        return f"the numbers of keys differ: {each(results, 'keys', ',')}"
    if workload.key_count is not None and abs(counts[0] - workload.key_count) > workload.key_count * KEY_COUNT_TOLERANCE:
        return f"the data set has {counts[0]:,} keys instead of {workload.key_count:,}"
    counted = {name: result for name, result in results.items() if result["hit_rate"] is not None}
    rates = [result["hit_rate"] for result in counted.values()]
    if rates and max(rates) - min(rates) > HIT_RATE_TOLERANCE:
        return f"the hit rates differ: {each(counted, 'hit_rate', '.2f')}"
    return ""


def reason(workload, rounds):
    """Returns why the workload has no ratio, or an empty string."""
    for results in rounds:
        if text := objection(workload, results):
            *_, last = results
            others = {name: result for name, result in results.items() if "error" not in result}
            if last in others and len(others) > 1 and not objection(workload, others):
                text += f" (ratio without that peer: {ratio([others]):.2f})"
            return text
    return workload.skipped


def ratio(rounds):
    """Returns the last server's CPU time per command divided by the better peer's: the median over the rounds, beside
    the peer for which it is highest."""
    *peers, last = rounds[0]
    return max(statistics.median(results[last]["cpu_us"] / results[peer]["cpu_us"] for results in rounds) for peer in peers)


def counted(workload, rounds):
    """Returns the rounds in which the servers did the same work."""
    return [results for results in rounds if not objection(workload, results)]


def has_failed(rounds):
    """Returns whether the last server had an error in a round that a peer completed."""
    errors = [["error" in result for result in results.values()] for results in rounds]
    return any(failed[-1] and not all(failed) for failed in errors)


def needs_round(workload, rounds, options):
    """Every workload gets options.rounds rounds. One that looks like a loss gets options.repeats more. A bad one of those
    does not withdraw the workload, or losses would drop out more often than wins."""
    if reason(workload, rounds[: options.rounds]):
        return False
    if len(rounds) < options.rounds:
        return True
    return len(rounds) < options.rounds + options.repeats and ratio(rounds[: options.rounds]) > options.repeat_above
