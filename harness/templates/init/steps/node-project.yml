      - name: Install the project's dependencies
        run: |
          if [ -f pnpm-lock.yaml ]; then npx --yes corepack pnpm install --frozen-lockfile
          elif [ -f yarn.lock ]; then npx --yes corepack yarn install --frozen-lockfile
          elif [ -f package-lock.json ]; then npm ci
          else npm install
          fi
