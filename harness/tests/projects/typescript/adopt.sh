# Makes the worker use the project's script.
npm install --silent --no-audit --no-fund
sed -i 's/evaluate(RELEASE,/evaluate(release,/; s|^import { run }.*|&\nimport { release } from "../src/scripts.js";|' lock-test/worker.ts
