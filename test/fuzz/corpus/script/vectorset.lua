local lines = [==[
VADD v REDUCE 2 VALUES 3 1 0.5 -2 a Q8 EF 20 SETATTR {"n":1,"s":"x"} M 4
VADD v REDUCE 2 FP32 aaa?bbb?ccc? b M 4
VADD w VALUES 2 1 -1 a BIN
VADD x VALUES 2 1 -1 a NOQUANT
VSETATTR v b {"n":2,"l":[1,"y"]}
VGETATTR v a
VSIM v ELE a WITHSCORES WITHATTRIBS COUNT 2 EF 10 EPSILON 0.9 FILTER .n>0&&.s=="x" FILTER-EF 10
VSIM w VALUES 2 1 1 TRUTH NOTHREAD
VEMB v a RAW
VLINKS v a WITHSCORES
VRANGE v [a (c 2
VRANDMEMBER v 2
VISMEMBER v a
VINFO v
VCARD v
VDIM v
VREM v a
]==]
for line in lines:gmatch('[^\n]+') do
    local words = {}
    for word in line:gmatch('[^ ]+') do words[#words + 1] = word end
    redis.pcall(unpack(words))
end
