- name: Install nginx
  dnf: { name: nginx }
