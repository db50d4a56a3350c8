web_sites: []
web_root: /var/www
web_template: site.conf.j2
