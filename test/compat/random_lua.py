"""Generates Lua 5.1 scripts that apply every operator and library function to arguments of every type.

A script returns a text that describes its results, or the error it raised. Scripts always end, stay small, and avoid
what the language leaves undefined: the order of `pairs`, the length of a table with holes, the order of equal elements
after a sort, positions that do not fit in a C int, and squares that lie halfway between two doubles.
"""

import random

# Shows values with their types. Tables are sorted by key, addresses are left out, and a key -0 is 0.
PRELUDE = """local function show(v, depth)
  local kind = type(v)
  if kind == 'number' then return v ~= v and 'nan' or string.format('%.17g', v) end
  if kind == 'string' then return '"' .. v .. '"' end
  if kind ~= 'table' or depth > 2 then return kind == 'boolean' and tostring(v) or kind end
  local items = {}
  for k, x in pairs(v) do items[#items + 1] = show(k == 0 and 0 or k, depth + 1) .. '=' .. show(x, depth + 1) end
  table.sort(items)
  return '{' .. table.concat(items, ',') .. '}'
end
local function all(...) return {select('#', ...), ...} end
local function id(...) return ... end
local function op(name) return function(a, b) return name .. type(a) .. type(b) end end
local function yes() return true end
local function no() return false end
local mt = {__add = op'add', __sub = op'sub', __mul = op'mul', __div = op'div', __mod = op'mod', __pow = op'pow',
  __unm = op'unm', __concat = op'cat', __len = op'len', __call = op'call', __eq = yes, __lt = yes, __le = no,
  __tostring = function() return 'object' end}
local object, twin = setmetatable({}, mt), setmetatable({}, mt)
local other = setmetatable({}, {__eq = no, __lt = yes, __index = op'index'})
local zero, up, nothing = 0, 7, nil
"""

NUMBERS = ["zero", "(-zero)", "1", "2", "3", "-1", "-2", "-3", "7", "10", "16", "60", "-60", "100", "255", "256", "0.5", "-0.5",
           "1.5", "-2.5", "0.1", "0.01", "19.99", "12.5", "1e-7", "0x10", "1e2", ".25", "3.", "#KEYS", "#ARGV", "up"]
LARGE = ["2^31", "2^32+5", "2^53", "2^53+2", "2^63", "-2^63", "2^64", "1e17", "1e100", "1e308", "123456789012345678",
         "0xffffffffffffffffff", "math.huge", "-math.huge", "(zero/zero)", "(1103515245*123456789)", "1e14", "1e15", "5e-324"]
STRINGS = ["''", "'a'", "'abc'", "'Hello World'", "'10'", "'9'", "'-3'", "' 2 '", "'1e1'", "'0x1F'", "'1.5'", "'1 2'", "'-0'", "'1e'",
           "'0x'", "'a,b,,c'", "'k=v; x=y'", r"'\r\n\t'", r"'a\0b'", r"'\200\1'", r"'\x41\.'", "[[long]]", "[=[a]]b]=]", "ARGV[1]",
           "'(a(b)c)'", r"'\"\\'", "'on'", "'#'"]
NUMERIC_TEXTS = ["'inf'", "'-inf'", "'nan'", "'infinity'", "'1e400'", "'0x1p4'", "'9007199254740993'", "'+5'", "'0x.8'", "'1e+'"]
PATTERNS = ["'%a+'", "'%d'", "'(%w+)=(%w+)'", "'^a'", "'c$'", "'.-'", "'.*'", "'[^,]*'", "'%b()'", "'%f[%w]%w+'", "'()'", "'(a)(b)?'",
            "'%s*'", "'[a-c]'", "'%'", "'[a'", "'(a'", "'a)'", "'%1'", "'(l)%1'", "'%z'", "'[%]]'", "'.'", "'%u%l'", "'o?'", "'%f'"]
REPLACEMENTS = ["'%0%0'", "'<%1>'", "'%2'", "'%%'", "'%a'", "string.upper", "{a='x',l=1,b=true,c=false}", "no", "id"]
TABLES = ["{}", "{1,2,3}", "{3,1,2}", "{'b','a','c'}", "{'x',2.5}", "{a=1}", "{1,2,n=2}", "{{1},{2}}", "{true}", "{[1.5]=1}", "{-1,1e100}"]
OTHERS = ["nil", "true", "false", "nothing", "id", "type", "cjson.null", "object", "twin", "other", "coroutine.create(id)"]
JSON = ["'[]'", "'{}'", "'[1,2.5,\"a\",null,true]'", "'{\"a\":[]}'", "'[[ ],{\"]\":[0]}]'", "'1e3'", "'[1,'", r"""'"\\u00e9\\"]"'""", "'nan'"]
PACK_FORMATS = ["'>I2'", "'<i4'", "'b'", "'B'", "'>d'", "'f'", "'s'", "'c2'", "'!4bi'", "'Hc0'", "'x'", "'l'", "'?'"]
BINARY = ["+", "-", "*", "/", "%", "%", "%", "^", "..", "..", "==", "~=", "<", "<=", ">", ">=", "and", "or"]

# Arguments: n number, i small number, s string, p pattern, r replacement, t table, f function, v anything, and
# F format, J JSON text, P struct format, C chunk. Any of them is sometimes of another type, or missing.
FUNCTIONS = {
    **{f"math.{name}": "n" for name in ("abs acos asin atan ceil cos cosh deg exp floor frexp log log10 modf rad sin sinh "
                                        "sqrt tan tanh").split()},
    **{f"math.{name}": "nn" for name in ("atan2", "fmod", "mod", "pow", "min", "max")},
    **{f"bit.{name}": "ni" for name in "band bor bxor lshift rshift arshift rol ror tohex".split()},
    **{f"bit.{name}": "n" for name in ("tobit", "bnot", "bswap")},
    **{f"string.{name}": "s" for name in ("len", "lower", "upper", "reverse")},
    "math.ldexp": "ni", "math.random": "ii", "string.byte": "sii", "string.char": "ii", "string.sub": "sii", "string.rep": "si",
    "string.find": "spiv", "string.match": "spi", "string.gsub": "spri", "string.format": "Fvv", "table.concat": "tsii",
    "table.getn": "t", "table.maxn": "t", "table.setn": "ti", "table.remove": "ti", "table.foreachi": "tf", "unpack": "tii",
    "select": "ivv", "tonumber": "v", "tostring": "n", "type": "v", "rawequal": "vv", "rawget": "tv", "rawset": "tsv",
    "assert": "vs", "error": "si", "pcall": "fv", "xpcall": "ff", "ipairs": "t", "setmetatable": "tt", "loadstring": "C",
    "coroutine.create": "f", "coroutine.wrap": "f", "coroutine.status": "v", "coroutine.resume": "vv", "coroutine.running": "",
    "coroutine.yield": "v", "cjson.encode": "v", "cjson.decode": "J", "cmsgpack.pack": "v", "struct.pack": "Pis", "struct.size": "P",
    "struct.unpack": "Ps", "redis.sha1hex": "s", "redis.status_reply": "s", "redis.error_reply": "s",
}

# {v}: any expression; other letters as above.
STATEMENTS = [
    "return {v}", "return {v}", "return {v}, {v}", "return {c}", "return {c}", "return {c}", "return {c}",
    "local a, b = {v}, {v} return a {o} b", "local t = {{x = {v}, {v}}} return t.x {o} t[1], t['x'] {o} {n}",
    "local a = {v} return -a, #a", "local a = {v} return a.b.c", "local a = {v} return a:len()", "local a = {v} a.b = 1",
    "local t = {{}} t[{v}] = 1 return t", "return tostring({n}) .. {n}", "return tonumber({s}, {i})",
    "local t = {t} table.insert(t, {n}) return t, #t", "local t = {t} table.insert(t, {i}, {s}) return t",
    "local t = {t} return table.remove(t, {i}), t",
    "local t = {{{i} or false, {i} or false, {i}}} table.sort(t) return #t, t[3] + 0 > 1",
    "local t = {{5, 1, 4, 2}} table.sort(t, function(a, b) return a > b end) return t",
    "local r = {{}} for a, b in string.gmatch({s}, {p}) do r[#r + 1] = {{a, b}} end return r",
    "local r = {{}} for i = 1, {i}, 0.5 do r[#r + 1] = i % {n} end return r", "local r = 0 for i = {i}, 3 do r = r + 1 end return r",
    "local r = {{}} for i = 5, {i}, -2 do r[#r + 1] = i if #r > 5 then break end end return r",
    "local x = 1 for k in pairs({{1, 2, 3}}) do for j = 1, 40 do x = x * k end end return x > 1e30",
    "for k in pairs({{7}}) do return k % (k - k), -(k - k), (k + k) ^ 70 end", "return next({{5}}, {i})", "return next({{5}})",
    "for a in {v} do return a end", "local x = #'abcdefghij' local y = x for i = 1, 20 do y = y * x end return y",
    "local function f(...) return arg end return f({v}, {v})", "local function f(a, ...) return arg, ... end return f({v}, {v})",
    "local function f(...) return (function() return arg.n % 2 end)() end return f({v})",
    "local goto, _ENV, _ENVmod = {v}, {n}, 1 return goto, _ENV % 2, _ENVmod", "local a = {n} % 2\n(id)(a) return a",
    "local co = coroutine.wrap(function(a) return coroutine.yield(a {o} {v}) end) return co({v}), co({v})",
    "local co = coroutine.create(function(a) return a {o} {v} end) return coroutine.resume(co, {v})",
    "local co co = coroutine.create(function() return coroutine.resume(co) end) return coroutine.resume(co)",
    "return xpcall(function() return {v} {o} {v} end, id)", "return redis.call('ECHO', {n})", "return redis.pcall('ECHO', {v})",
    "local pieces = {{'return ', '7 % ', {s}}} return load(function() return table.remove(pieces, 1) end)()",
    "return cmsgpack.unpack(cmsgpack.pack({v}))", "return cjson.decode(cjson.encode({t}))",
    "local c = cjson.new() c.decode_array_with_array_mt({v}) local t = c.decode({J}) return t, getmetatable(t), c.encode(t)",
    "return cjson.encode({{{s}, setmetatable({t}, {{__is_cjson_array = {v}}}), '\\1', {t}}})",
]
TOKENS = ("local x y = , ; ( ) { } [ ] . : .. ... # % - not and if then else elseif end for in do while repeat until function return "
          "break nil 1 0x 1e 1..2 3x 'a' 'b \"\\400\" [[s]] [[[[s]] [=[ [= --[[ -- \n // & << ~ :: < > goto @ \x01").split(" ")


class LuaGenerator:
    """An endless source of scripts for `EVAL script 0 4`."""

    def __init__(self, seed):
        self.random = random.Random(seed)
        self.depth = 0

    def pick(self, *groups):
        return self.random.choice(self.random.choice(groups))

    def format_text(self):
        flags = "".join(self.random.sample("-+ #0", self.pick([0, 0, 1, 2])))
        return f"'[%{flags}{self.pick(['', '', '5', '20', '100'])}{self.pick(['', '', '.', '.3', '.17'])}{self.pick('cdiouxXeEfgGqss%a')}]'"

    def chunk(self):
        """Source text that is often not valid Lua."""
        words = self.pick(["local x = 1 % 2 return x", "for x = 1 , 2 do break end", "x . y = { 1 , [ 2 ] = # 'a' }",
                           "if x then x ( ) else return end", "function x : y ( ... ) end", "repeat local y until y"]).split()
        for _ in range(self.pick([1, 1, 2])):
            at = self.random.randrange(len(words) + 1)
            words[at:at + self.pick([0, 1])] = [self.pick(TOKENS)]
        return "'" + "".join(f"\\{ord(c):03}" if c in "\\'\n\x01" else c for c in " ".join(words)) + "'"

    def call(self):
        name = self.pick(list(FUNCTIONS))
        kinds = FUNCTIONS[name]
        count = self.random.randint(0, len(kinds)) if self.random.random() < 0.3 else len(kinds)
        return f"{name}({', '.join(self[kind] for kind in kinds[:count])})"

    def expression(self):
        choice = self.random.random()
        if self.depth > 2 or choice < 0.5:
            return self.pick(NUMBERS, NUMBERS, LARGE, STRINGS, NUMERIC_TEXTS, TABLES, OTHERS)
        if choice < 0.75:
            return f"{self['n']} {self['o']} {self['n']}"
        if choice < 0.85:
            return f"id({self['v']} {self['o']} {self['v']})"
        return f"id({self.pick(['- ', 'not ', '#'])}{self.pick(STRINGS, TABLES, OTHERS, NUMBERS)})"

    def __getitem__(self, kind):
        makers = {"c": self.call, "o": lambda: self.pick(BINARY), "v": self.expression, "F": self.format_text, "C": self.chunk}
        groups = {"n": (NUMBERS, NUMBERS, LARGE), "i": (NUMBERS,), "s": (STRINGS,), "p": (PATTERNS,), "r": (REPLACEMENTS,),
                  "t": (TABLES,), "f": (["id", "no", "type", "error", "string.rep", "op'f'"],), "J": (JSON,), "P": (PACK_FORMATS,)}
        if kind not in "cov" and self.random.random() < 0.15:
            return self.pick(NUMBERS, STRINGS, TABLES, OTHERS, *([NUMERIC_TEXTS] if kind == "n" else []))
        self.depth += 1
        text = makers[kind]() if kind in makers else self.pick(*groups[kind])
        self.depth -= 1
        return text

    def __next__(self):
        """Returns the script, and the part of it that varies."""
        body = self.pick(STATEMENTS, ["return {c}"], ["return loadstring({C})"] + STATEMENTS * 2).format_map(self)
        return f"{PRELUDE}math.randomseed(1) return show(all(pcall(function() {body}\nend)), 0)", body
