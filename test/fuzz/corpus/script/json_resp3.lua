redis.setresp(3)
local lines = [==[
JSON.SET j $ {"a":["x",{"b":-1.5e2},[null],7],"t":true,"o":{"p":[]}} FORMAT JSON
JSON.GET j FORMAT EXPAND $ $.a[*]
JSON.GET j FORMAT EXPAND1 INDENT _ $ $.a
JSON.GET j FORMAT STRING $.o .t
JSON.ARRPOP j FORMAT EXPAND $.a 1
JSON.ARRPOP j FORMAT EXPAND1 $.a 1
JSON.NUMINCRBY j $.a[*] 1
JSON.ARRPOP j FORMAT STRINGS $.a
JSON.TYPE j $.*
]==]
for line in lines:gmatch('[^\n]+') do
    local words = {}
    for word in line:gmatch('[^ ]+') do words[#words + 1] = word end
    redis.pcall(unpack(words))
end
