web_sites:
  - { name: shop, port: 8080, headers: { X-Site: shop, Cache-Control: no-store } }
  - { name: wiki, port: 8081, template: plain.conf.j2 }
  - { name: old, state: absent }
ssh_root_login: no
