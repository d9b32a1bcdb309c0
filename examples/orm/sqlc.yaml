version: "2"
sql:
  - engine: postgresql
    schema: schema.sql
    queries: queries.sql
    gen:
      go:
        package: sqlcdb
        out: sqlcdb
  - engine: postgresql
    schema: schema.sql
    queries: [queries.sql, pgx_queries.sql]
    gen:
      go:
        package: pgxdb
        out: pgxdb
        sql_package: pgx/v5
