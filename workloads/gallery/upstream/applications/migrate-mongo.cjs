// migrate-mongo takes its lock only if the last two settings are present.
module.exports = {
  mongodb: { url: process.env.MONGODB_URI },
  migrationsDir: "migrations",
  changelogCollectionName: "changelog",
  moduleSystem: "commonjs",
  lockCollectionName: "changelog_lock",
  lockTtl: 600,
};
