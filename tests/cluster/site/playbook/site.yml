- hosts: lab
  become: yes
  roles:
    - ssh
    - role: web
      web_root: /srv/www
