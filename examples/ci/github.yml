# Gives each pull request a preview, and deploys each merge. Save it as .github/workflows/argosy.yml.
#
# The repository needs:
#   the variable ARGOSY_PACKAGE    where pip gets your cluster's version of Argosy: a wheel's URL, or git+URL@TAG
#   the secret PREVIEW_CONTEXT     from: argosy access grant previews --role operator --previews shop
#   the environment "production"   limited to the branch main, so that no pull request can read its secret:
#     the secret DEPLOY_CONTEXT    from: argosy access grant ci --role operator --app shop
name: Argosy

on:
  push:
    branches: [main]
  pull_request:
    types: [opened, reopened, synchronize, closed]

permissions:
  contents: read

defaults:
  run:
    shell: bash

env:
  APP: shop
  ARGOSY_PACKAGE: ${{ vars.ARGOSY_PACKAGE }}
  BUILDX_BUILDER: ci
  # Add the variables that the Compose file interpolates, such as DB_PASSWORD, from the repository's secrets.

jobs:
  preview:
    # A branch's code can read production's data and secrets, so forks and Dependabot get no preview.
    if: >-
      github.event_name == 'pull_request' && github.event.action != 'closed'
      && github.event.pull_request.head.repo.full_name == github.repository
      && github.event.pull_request.user.login != 'dependabot[bot]'
    runs-on: ubuntu-24.04
    concurrency: preview-${{ github.event.number }}
    environment:
      name: preview
      url: ${{ steps.deploy.outputs.url }}
    steps:
      - uses: actions/checkout@v4
      - uses: actions/cache@v4
        with:
          path: /tmp/build-cache
          key: build-${{ github.sha }}
          restore-keys: build-
      - uses: actions/setup-python@v6
        with:
          python-version: "3.15"
      - run: pipx install --python python3.15 "$ARGOSY_PACKAGE"
      - run: docker buildx create --name ci --driver docker-container
      - id: deploy
        env:
          CONTEXT: ${{ secrets.PREVIEW_CONTEXT }}
          PREVIEW: pr-${{ github.event.number }}
        run: |
          export ARGOSY_CONTEXT="$RUNNER_TEMP/context.toml"
          (umask 077 && printf '%s\n' "$CONTEXT" > "$ARGOSY_CONTEXT")
          argosy app deploy . --name "$APP" --preview "$PREVIEW" | tee "$RUNNER_TEMP/output"
          echo "url=$(tail -n 1 "$RUNNER_TEMP/output")" >> "$GITHUB_OUTPUT"

  remove-preview:
    if: >-
      github.event_name == 'pull_request' && github.event.action == 'closed'
      && github.event.pull_request.head.repo.full_name == github.repository
      && github.event.pull_request.user.login != 'dependabot[bot]'
    runs-on: ubuntu-24.04
    concurrency: preview-${{ github.event.number }}
    steps:
      - uses: actions/setup-python@v6
        with:
          python-version: "3.15"
      - run: pipx install --python python3.15 "$ARGOSY_PACKAGE"
      - env:
          CONTEXT: ${{ secrets.PREVIEW_CONTEXT }}
          PREVIEW: pr-${{ github.event.number }}
        run: |
          export ARGOSY_CONTEXT="$RUNNER_TEMP/context.toml"
          (umask 077 && printf '%s\n' "$CONTEXT" > "$ARGOSY_CONTEXT")
          argosy app remove "$APP" --preview "$PREVIEW"

  production:
    if: github.event_name == 'push'
    runs-on: ubuntu-24.04
    concurrency: production # one at a time; of those that wait, only the newest runs
    environment: production
    steps:
      - uses: actions/checkout@v4
      - uses: actions/cache@v4
        with:
          path: /tmp/build-cache
          key: build-${{ github.sha }}
          restore-keys: build-
      - uses: actions/setup-python@v6
        with:
          python-version: "3.15"
      - run: pipx install --python python3.15 "$ARGOSY_PACKAGE"
      - run: docker buildx create --name ci --driver docker-container
      - env:
          CONTEXT: ${{ secrets.DEPLOY_CONTEXT }}
        run: |
          export ARGOSY_CONTEXT="$RUNNER_TEMP/context.toml"
          (umask 077 && printf '%s\n' "$CONTEXT" > "$ARGOSY_CONTEXT")
          argosy app deploy . --name "$APP" --rehearse
