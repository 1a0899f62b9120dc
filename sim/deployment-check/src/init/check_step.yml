      - name: Check a deployment
        if: ${{ !cancelled() && steps.install.outcome == 'success' && github.event_name != 'push' }}
        uses: ./.gregor
        with:
          # The files and directories of the deployment, and any options of `gregor sim check`. If empty, none is checked.
          check: {arguments}
