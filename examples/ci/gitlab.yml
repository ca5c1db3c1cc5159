# Gives each merge request a preview, and deploys each merge. Save it as .gitlab-ci.yml.
#
# The project needs these CI/CD variables:
#   ARGOSY_PACKAGE    where pip gets your cluster's version of Argosy: a wheel's URL, or git+URL@TAG
#   PREVIEW_CONTEXT   a file, from: argosy access grant previews --role operator --previews shop
#   DEPLOY_CONTEXT    a file, from: argosy access grant ci --role operator --app shop
#                     Protect it, so that no merge request can read it.
# Add the variables that the Compose file interpolates too, such as DB_PASSWORD. Previews need them as well.
variables:
  APP: shop
  PIPX_BIN_DIR: /usr/local/bin

default:
  image: python:3.15-slim-trixie
  before_script:
    - apt-get update -q
    - apt-get install -qy --no-install-recommends ca-certificates docker-buildx docker-cli docker-compose git pipx
    - pipx install --python python3.15 "$ARGOSY_PACKAGE"

.build:
  services: [docker:28-dind]
  variables:
    DOCKER_HOST: tcp://docker:2375
    DOCKER_TLS_CERTDIR: ""
    BUILDX_BUILDER: ci
  # GitLab keeps the caches of protected branches apart, so a merge request cannot change what production builds on.
  cache:
    key: build
    paths: [.build-cache]
  script:
    # GitLab caches only folders in the checkout, where this one would be part of the build's context.
    - if [ -d .build-cache ]; then mv .build-cache /tmp/build-cache; fi
    - docker buildx create --name ci --driver docker-container
  after_script:
    - if [ -d /tmp/build-cache ]; then mv /tmp/build-cache .build-cache; fi

.preview:
  resource_group: preview-$CI_MERGE_REQUEST_IID
  environment:
    name: preview/mr-$CI_MERGE_REQUEST_IID

preview:
  extends: [.build, .preview]
  rules:
    # A branch's code can read production's data and secrets, so a fork gets no preview.
    - if: &own-branch $CI_MERGE_REQUEST_IID && $CI_MERGE_REQUEST_SOURCE_PROJECT_ID == $CI_MERGE_REQUEST_PROJECT_ID
  environment:
    url: $PREVIEW_URL
    on_stop: remove-preview
  script:
    - !reference [.build, script]
    - argosy --context "$PREVIEW_CONTEXT" app deploy . --name "$APP" --preview "mr-$CI_MERGE_REQUEST_IID" | tee /tmp/output
    - echo "PREVIEW_URL=$(tail -n 1 /tmp/output)" > preview.env
  artifacts:
    reports:
      dotenv: preview.env

# GitLab runs it when the merge request is merged or closed.
remove-preview:
  extends: .preview
  rules:
    - if: *own-branch
      when: manual
      allow_failure: true
  variables:
    GIT_STRATEGY: none
  environment:
    action: stop
  script:
    - argosy --context "$PREVIEW_CONTEXT" app remove "$APP" --preview "mr-$CI_MERGE_REQUEST_IID"

production:
  extends: .build
  rules:
    - if: $CI_COMMIT_BRANCH == $CI_DEFAULT_BRANCH
  resource_group: production # one at a time
  environment: production
  script:
    - !reference [.build, script]
    - argosy --context "$DEPLOY_CONTEXT" app deploy . --name "$APP" --rehearse
