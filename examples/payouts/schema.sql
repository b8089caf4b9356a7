CREATE TABLE payouts (
    id integer PRIMARY KEY,
    cents integer NOT NULL,
    paid boolean NOT NULL DEFAULT false
);

INSERT INTO payouts (id, cents) VALUES (1, 1500), (2, 4200);
