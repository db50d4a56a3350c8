- name: Install nginx
  apt: { name: [nginx, probe-tool], update_cache: true, cache_valid_time: 3600 }
