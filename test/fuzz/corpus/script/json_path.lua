local lines = [==[
JSON.SET j $ {"a":[{"b":1,"c":"xy"},{"b":2,"d":["e"]}],"n":1}
JSON.GET j $..b
JSON.GET j $['a'][0,-1]["c"]
JSON.GET j $.a[0:2:1].*
JSON.GET j $.a[?(@.b>=$.n&&(@.c=="xy"||@.d))]
JSON.GET j $.a[?(@.c=~"^x.")]
JSON.GET j $.a[?length(@.c)==2&&count(@.*)>1]
JSON.GET j $.a[?match(@.c,'x[a-z]')||!search(@.c,'q')]
JSON.GET j .a[1].d
]==]
for line in lines:gmatch('[^\n]+') do
    local words = {}
    for word in line:gmatch('[^ ]+') do words[#words + 1] = word end
    redis.pcall(unpack(words))
end
