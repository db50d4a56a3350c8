kind: profile
name: web
cfg:
  selector: site=lab,role=web
  priority: 10
  node:
    vars: { port: 8080 }
    packages:
      nginx: {}
    files:
      nginx: { path: /etc/nginx/conf.d/site.conf, templateFile: templates/nginx.conf.j2, after: [packages/nginx] }
      html: { path: /srv/html, source: files/html }
    units:
      nginx: { enabled: true, restartOn: [files/nginx] }
