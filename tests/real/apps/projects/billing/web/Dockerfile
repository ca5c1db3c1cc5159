FROM argosy.test/musl:1
ARG VERSION
RUN echo "$VERSION" > /version
