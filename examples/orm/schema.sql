CREATE TABLE orders (id text PRIMARY KEY);
CREATE TABLE invoices (order_id text NOT NULL);
CREATE TABLE parcels (order_id text NOT NULL, item text NOT NULL);
CREATE TABLE stock (item text PRIMARY KEY, units integer NOT NULL CHECK (units >= 0));
