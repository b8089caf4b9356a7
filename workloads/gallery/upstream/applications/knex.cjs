// Migrates the database, as an application does when it starts. The argument names the driver.
const knex = require("knex")({ client: process.argv[2], connection: process.env.DATABASE_URL });

knex.migrate
  .latest()
  .catch((error) => {
    console.error(error.message);
    process.exitCode = 1;
  })
  .finally(() => knex.destroy());
