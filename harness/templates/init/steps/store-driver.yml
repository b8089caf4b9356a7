      - name: Install the store's driver
        run: |
          python3 -m pip install --requirement lock-test/requirements.txt
