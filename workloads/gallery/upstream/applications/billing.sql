CREATE TABLE shedlock (
    name varchar(64) PRIMARY KEY,
    lock_until timestamp NOT NULL,
    locked_at timestamp NOT NULL,
    locked_by varchar(255) NOT NULL
);

CREATE TABLE invoices (id integer PRIMARY KEY, sent boolean NOT NULL DEFAULT false);
INSERT INTO invoices VALUES (1), (2), (3);
