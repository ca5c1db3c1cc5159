from django.db import models


class Order(models.Model):
    number = models.BigAutoField(primary_key=True)
    item = models.TextField()
