-- name: CreateParcels :copyfrom
INSERT INTO parcels (order_id, item) VALUES ($1, $2);

-- name: TakeFromStock :batchexec
UPDATE stock SET units = units - 1 WHERE item = $1;

-- name: ItemsInStock :many
SELECT item FROM stock WHERE units > 0 ORDER BY item;

-- name: CountParcels :one
SELECT count(*) FROM parcels WHERE order_id = $1;
