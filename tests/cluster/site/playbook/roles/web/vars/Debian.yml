web_folder: /etc/nginx/sites-enabled
__web_group: www-data
