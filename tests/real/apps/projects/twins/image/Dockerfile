FROM argosy.test/musl:1
HEALTHCHECK --timeout=2m --retries=20 CMD ["false"]
