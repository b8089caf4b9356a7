      - name: Allow the namespaces that isolate the program
        run: |
          sudo sysctl kernel.apparmor_restrict_unprivileged_userns=0
