FROM localhost/box:1
RUN mkdir -p /data && echo row > /data/rows && chown -R 70:70 /data
