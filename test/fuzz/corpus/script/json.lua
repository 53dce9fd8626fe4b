local lines = [==[
JSON.SET j $ {"a":["x",{"b":-1.5e2},null],"s":"\u00e9\n","t":true,"n":2,"o":{}} NX
JSON.MSET j $.o.p "q" k . {"n":1}
JSON.MERGE j $.o {"p":null,"r":["y"]}
JSON.GET j INDENT _ NEWLINE _ SPACE _ $.a[0] .o
JSON.MGET j k $.n
JSON.SET f $ [0.1,2.5] FPHA FP16
JSON.ARRAPPEND j $.a "z"
JSON.ARRINSERT j $.a -1 "w"
JSON.ARRINDEX j $.a "z" 0 9
JSON.ARRLEN j .a
JSON.ARRPOP j $.a -1
JSON.ARRTRIM j $.a 0 2
JSON.NUMINCRBY j $.n 1.5
JSON.NUMMULTBY j .n 2
JSON.NUMPOWBY j $.n 2
JSON.STRAPPEND j $.s "x"
JSON.STRLEN j $.s
JSON.TOGGLE j $.t
JSON.OBJKEYS j $
JSON.OBJLEN j $.o
JSON.TYPE j $.*
JSON.RESP j .
JSON.DEBUG MEMORY j $
JSON.CLEAR j $.o
JSON.DEL j $.a[1]
JSON.FORGET k
]==]
for line in lines:gmatch('[^\n]+') do
    local words = {}
    for word in line:gmatch('[^ ]+') do words[#words + 1] = word end
    redis.pcall(unpack(words))
end
