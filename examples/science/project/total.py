import dask.array, distributed, psycopg2
with distributed.Client("scheduler:8786") as client:
    client.wait_for_workers(2)
    total = int(dask.array.arange(1_000_000, chunks=100_000).sum().compute())
with psycopg2.connect(host="db", user="lab", password="secret") as db, db.cursor() as sql:
    sql.execute("create table if not exists results (total bigint)")
    sql.execute("insert into results values (%s) returning total", [total])
    print(sql.fetchone()[0])
