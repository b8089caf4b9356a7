"""What checker/safety.md says of six checks, in plain words and without thrift: every pair is looked at, and every instant at which a
grant can have been made is tried. Shares no code with the checker."""

MS, END = 1_000_000, float("inf")
NO_LEASE = 10**12  # ms: longer than any run


def pairs(events):
    """Operations with their answers, which are None where nobody learned what became of them."""
    calls, open_calls = [], {}
    for e in events:
        if not isinstance(e["process"], int):
            continue
        if e["type"] == "invoke":
            call = {"f": e["f"], "by": e["process"], "at": (e["index"], e["time"]), "said": e["value"] or {}, "done": None}
            open_calls[e["process"]] = call
            calls.append(call)
        elif e["process"] in open_calls:
            call = open_calls.pop(e["process"])
            call["ended"] = (e["index"], e["time"])
            if e["type"] != "info":
                call["done"] = (e["index"], e["time"])
                call["ok"], call["value"], call["error"] = e["type"] == "ok", e["value"] or {}, e.get("error") or ""
    return calls


def ok(call, f):
    return call["f"] == f and call["done"] and call["ok"]


def after(e):
    stamp = (e["value"] or {}).get("after")
    return stamp and (stamp["index"], stamp["time"])


def names(said, grant):
    """What is missing of a name fits anything."""
    owner, fence = said.get("owner"), said.get("fence")
    return owner in (None, grant["owner"]) and fence in (None, grant["fence"])


def told_of(e, grants):
    """The grant that a worker speaks of: its own, where several have that name."""
    fit = [g for g in grants if g["ok"] < (e["index"], e["time"]) and names(e["value"], g)]
    own = [g for g in fit if e["process"] == f"w{g['worker']}"]
    return (own or fit or [None])[-1]


def of(call, grants):
    """The grant that a client names: its own, where several have that name."""
    fit = [g for g in grants if g["ok"] < call["at"] and names(call["said"], g)]
    own = [g for g in fit if g["by"] == call["by"]]
    return (own or fit or [None])[-1]


def left(call, events):
    """The first moment at which a request can have left its worker. A paused worker sends nothing."""
    worker, paused = f"worker:{call['said'].get('worker')}", False
    for e in events:
        at = (e["index"], e["time"])
        if at > call["at"] and not paused:
            break
        if at > call["at"] and at == call.get("ended"):
            return at
        if e["f"] == "fault" and e["value"].get("kind") == "pause" and worker in e["value"].get("affects", []):
            if at > call["at"] and e["value"]["action"] == "heal":
                return at
            paused = e["value"]["status"] == "installed" or (paused and e["value"]["action"] != "heal")
    return (END, END) if paused else call["at"]


def granted(h, calls):
    ttl = (h["run"].get("lease") or {}).get("ttl_ms") or 0
    clients = sum(h["run"].get("slots") or []) or END
    for call in calls:
        call["by"] %= clients  # who goes on under another number after an unknown outcome
    grants = []
    for call in calls:
        if not ok(call, "acquire"):
            continue
        value, begun = call["value"], after(call)
        within = begun and call["at"] <= begun and begun[0] <= call["done"][0] and begun[1] <= call["done"][1]
        length = (value.get("ttl_ms", ttl) or NO_LEASE) * MS
        grants.append({"owner": value.get("owner"), "fence": value.get("fence"), "worker": call["said"].get("worker"), "by": call["by"],
                       "at": call["at"], "asked": begun if within else call["at"], "ok": call["done"], "ttl": length})
    grants.sort(key=lambda g: g["ok"])
    grants = [g for n, g in enumerate(grants) if not any(told_again(a, g, calls) for a in grants[:n])]
    ordered = True  # until a fence goes back
    for g in grants:
        g["ordered"] = ordered = ordered and not any(a["ok"][0] < g["asked"][0] and above(a, g) for a in grants)
        later = [e for e in h["events"] if e["index"] > g["ok"][0]]
        over = [left(c, h["events"]) for c in calls if c["f"] == "release" and of(c, grants) is g]
        for e in later:
            if e["f"] == "lost" and after(e) and told_of(e, grants) is g:
                empty = e["value"].get("output_empty", {"index": 0, "time": 0})
                index, time = max(after(e), (empty["index"], empty["time"]))
                over.append((index + 1, time))
            phase = e["f"] == "phase" and e["value"].get("phase") in ("final", "end", "interrupted")
            if phase or (e["f"] == "close" and e["process"] == f"w{g['worker']}"):
                over.append((e["index"], e["time"]))
        g["over"] = min(over, default=(END, END))
        g["renewed"] = [
            (after(e), (e["index"], e["time"]), (e["value"].get("ttl_ms") or g["ttl"] // MS) * MS)
            for e in later
            if e["f"] == "renew" and e["value"].get("ok") is True and after(e) and told_of(e, grants) is g
        ]
    return grants


def same(a, b):
    return a["owner"] == b["owner"] and a["worker"] == b["worker"] and a["by"] == b["by"]


def told_again(a, b, calls):
    """A client is answered with the grant that it has still."""
    given_back = any(c["f"] == "release" and a["ok"] < c["at"] < b["ok"] and names(c["said"], a) for c in calls)
    return same(a, b) and a["fence"] == b["fence"] and not given_back


def above(b, a):
    return None not in (a["fence"], b["fence"]) and b["fence"] > a["fence"]


def later_than(b, a):
    higher = above(b, a) and a["ordered"] and b["ordered"]
    return b["asked"][0] > a["ok"][0] or (higher and a["at"][0] <= b["ok"][0])


def two_at_once(h, calls, grants):
    """A lease begins, by a grant or a renewal: is there an instant for it beside all others?"""
    surely = lambda ttl: ttl - ttl // 100 - (5 + h["run"]["system"].get("granularity_ms", 0)) * MS
    for b in grants:
        for sent, answer, ttl in [(b["asked"], b["ok"], b["ttl"]), *b["renewed"]]:
            if b["over"][0] <= answer[0]:
                continue
            instants = [sent[1] + (answer[1] - sent[1]) * n // 16 for n in range(17)]
            for a in grants:
                if a["ok"] >= answer or same(a, b) or a["over"][0] <= answer[0]:
                    continue
                ends = [a["asked"][1] + surely(a["ttl"])] + [s[1] + surely(t) for s, done, t in a["renewed"] if done < answer]
                if all(made < max(ends) and made + surely(ttl) > a["ok"][1] for made in instants):
                    return True
    return False


def not_above(h, calls, grants):
    for n, b in enumerate(grants):
        for a in grants[:n]:
            if None in (a["fence"], b["fence"]) or (a["fence"] == b["fence"] and same(a, b)):
                continue
            if a["fence"] == b["fence"] or (a["ok"][0] <= b["asked"][0] and b["fence"] < a["fence"]):
                return True
    return False


def may_be(calls, by):
    """Whether an acquire may have returned, by then, a grant that no answer names."""
    return any(c["f"] == "acquire" and not c["done"] and c["at"] < by for c in calls)


def by_others(h, calls, grants):
    superseded = lambda a, sent: any(not same(a, b) and b["ok"] <= sent and later_than(b, a) for b in grants)
    releases = [c for c in calls if ok(c, "release") and c["value"].get("held") is True]
    for c in releases:
        its = of(c, grants)
        if not its:
            known = any(g["at"] < c["done"] and names(c["said"], g) for g in grants)
            if not known and not may_be(calls, c["done"]):
                return True
            continue
        before = any(of(d, grants) is its and d["done"] < c["at"] for d in releases)
        if before or superseded(its, c["at"]):
            return True
    return any(superseded(g, sent) for g in grants for sent, _, _ in g["renewed"])


def without_a_grant(h, calls, grants):
    for c in calls:
        reached = c["f"] in ("write", "add") and c["done"] and (c["ok"] or (c["error"] or "").startswith("stale-fence"))
        if reached and not any(g["at"] < c["done"] and names(c["said"], g) for g in grants) and not may_be(calls, c["done"]):
            return True
    written = [s for s in h["store"] if s["op"] in ("write", "add")]
    return any(not any(names(s, g) for g in grants) for s in written) and not may_be(calls, (END, END))


def stale(h, calls, grants):
    """An operation with a lower token provably took effect after one with a higher token had been acknowledged."""
    fenced = [c for c in calls if c["f"] in ("read", "write", "add") and c["said"].get("fence") is not None]
    reads = [c for c in calls if ok(c, "read")]
    for high in [c for c in fenced if ok(c, c["f"])]:
        for low in [c for c in fenced if c["said"]["fence"] < high["said"]["fence"] and (not c["done"] or c["ok"])]:
            shown = [r for r in reads if low["f"] == "write" and r["value"].get("value") == low["said"]["value"]]
            if left(low, h["events"]) > high["done"] and (low["done"] or shown):
                return True
            if high["f"] != "read" and any(r["at"] > high["done"] for r in shown):
                return True
    return False


def lost(h, calls, grants):
    """From the final value back along what each was made from: every acknowledged update is there, and none beside another."""
    writes = [c for c in calls if c["f"] == "write"]
    done = [c for c in writes if ok(c, "write")]
    if len({repr(c["said"].get("prev")) for c in done}) < len(done):
        return True
    last = [c["value"].get("value") for c in calls if c["said"].get("final") and c["done"] and c["ok"]]
    if not last:
        return False
    value, chain = last[-1], []
    while value is not None and value not in chain:
        chain.append(value)
        value = next((c["said"].get("prev") for c in writes if c["said"]["value"] == value and (not c["done"] or c["ok"])), None)
    return any(c["said"]["value"] not in chain for c in done)


CHECKS = {
    "double-holder.service": two_at_once,
    "fence-monotonic": not_above,
    "owner-only": by_others,
    "unheld-write": without_a_grant,
    "stale-fence-accepted": stale,
    "lost-update": lost,
}


def illegal(h):
    """The checks that the history violates."""
    calls = pairs(h["events"])
    grants = granted(h, calls)
    return [name for name, violated in CHECKS.items() if violated(h, calls, grants)]
