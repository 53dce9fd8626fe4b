local t = ('ab '):rep(20)
return {t:find('(a)(b)%s*%1'), t:match('%f[%w]%w+()'), t:gsub('.-b', '%0%%'), ('x(y(z))'):match('%b()'), ('a=b'):match('.-=.-$')}
