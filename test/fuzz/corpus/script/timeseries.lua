local lines = [[
TS.CREATE s RETENTION 900 CHUNK_SIZE 48 ENCODING UNCOMPRESSED DUPLICATE_POLICY last IGNORE 1 0.5 LABELS a x b y
TS.CREATE d LABELS a z
TS.CREATERULE s d AGGREGATION avg 10 3
TS.MADD s 1 2.5 s 14 nan s 27 -1e3
TS.ADD s 5 7 ON_DUPLICATE sum
TS.INCRBY s 2 TIMESTAMP 60
TS.ALTER d LABELS a z b y
TS.RANGE s 0 99 FILTER_BY_TS 1 5 60 FILTER_BY_VALUE 0 9 COUNT 9 ALIGN start AGGREGATION min,twa 10 BUCKETTIMESTAMP mid EMPTY
TS.REVRANGE d - + LATEST
TS.QUERYINDEX a=(x,z) b!=(p,q) c= a!=
TS.MGET LATEST SELECTED_LABELS a c FILTER b=y
TS.MRANGE - + WITHLABELS AGGREGATION sum 10 FILTER a=(x,z) GROUPBY b REDUCE max
TS.INFO s DEBUG
TS.DEL s 10 30
TS.GET d LATEST
TS.DELETERULE s d
]]
for line in lines:gmatch('[^\n]+') do
    local words = {}
    for word in line:gmatch('[^ ]+') do words[#words + 1] = word end
    redis.pcall(unpack(words))
end
