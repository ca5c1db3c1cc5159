FROM argosy.test/musl:1
ARG GREETING
RUN echo "$GREETING" > /greeting
HEALTHCHECK --interval=1s --start-period=2m CMD probe get 127.0.0.1 80
CMD exec probe serve 80 "$(cat /greeting)"
