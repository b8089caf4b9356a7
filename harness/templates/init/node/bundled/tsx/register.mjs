// Lets Node load TypeScript, and resolve its imports as a bundler does.
import "tsx";
