ARG BASE=docker.io/library/debian:12-slim
FROM ${BASE}

# The demo's base has these packages already, and no apt.
ARG PACKAGES="apache2 busybox libapache2-mod-php wordpress wordpress-theme-twentytwentythree"
RUN if command -v apt-get; then \
        apt-get update && DEBIAN_FRONTEND=noninteractive apt-get install -y --no-install-recommends ${PACKAGES} \
        && rm -r /var/lib/apt/lists; \
    fi \
    && ln -s /usr/lib/apache2/modules/libphp*.so /usr/lib/apache2/modules/php.so \
    && mkdir -p /usr/share/wordpress/wp-content/uploads \
    && chown www-data /usr/share/wordpress/wp-content/uploads

COPY apache.conf php.ini wp-config.php /etc/blog/
RUN chmod -R a+rX /etc/blog && ln -sf /etc/blog/wp-config.php /usr/share/wordpress/
USER www-data
CMD ["env", "PHP_INI_SCAN_DIR=", "apache2", "-f", "/etc/blog/apache.conf", "-DFOREGROUND"]
