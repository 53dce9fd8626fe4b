import pytest
@pytest.mark.parametrize("shards",[1,4])
def test_x(new_server,shards):
    s=new_server(shards=shards); p=new_server(shards=1)
    for c in [s.client() for _ in range(4)]:
        print(c.pipeline(f"REPLICAOF 127.0.0.1 {p.port}","SET a 1","CLIENT CAPA redirect","GET a"))
        c("REPLICAOF","NO","ONE")
    c=s.client(); c("REPLICAOF","127.0.0.1",1); c=s.client()
    print(c.pipeline("CLIENT CAPA redirect","GET a")); c=s.client()
    print(c.pipeline("CONFIG SET replica-serve-stale-data no","GET a"))
    c("REPLICAOF","NO","ONE")
    print(c.pipeline("CONFIG SET commandlog-request-larger-than 5","SET aaaaaaaaaaa 1","COMMANDLOG LEN large-request"))
    print(c.pipeline("MULTI",f"REPLICAOF 127.0.0.1 {p.port}","EXEC","SET a 1"))
