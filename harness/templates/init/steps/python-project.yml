      - name: Install the project's dependencies
        run: |
          python3 -m venv "$RUNNER_TEMP/venv"
          . "$RUNNER_TEMP/venv/bin/activate"
          echo "$RUNNER_TEMP/venv/bin" >> "$GITHUB_PATH"
          if [ -f uv.lock ]; then pipx run uv sync --active --frozen
          elif [ -f poetry.lock ]; then pipx run poetry install --no-root
          else
            if [ -f requirements.txt ]; then pip install --requirement requirements.txt; fi
            if [ -f setup.py ] || grep -Eqs '^\[(project|tool\.poetry)\]' pyproject.toml; then pip install --editable .; fi
          fi
